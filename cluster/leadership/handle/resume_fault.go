//go:build fault_resume_at_end

package handle

// resumeAtEnd is a planted bug that the tests must find: after a change of leader, a consumer of a
// stream continues at the end of the stream.
const resumeAtEnd = true
