//go:build !planted

package planted

// On reports whether f is planted. The compiler removes the code that it guards.
func On(Fault) bool { return false }
