//go:build fault_forget_ids

package mqtt

// forgetIDs is a planted bug that the tests must find: a session resumes without its packet ids.
const forgetIDs = true
