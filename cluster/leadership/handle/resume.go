//go:build !fault_resume_at_end

package handle

// resumeAtEnd is the hook for a planted bug (see the build tag).
const resumeAtEnd = false
