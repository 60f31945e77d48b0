//go:build planted

package planted

import "os"

var chosen = Fault(os.Getenv(Variable))

// On reports whether f is planted.
func On(f Fault) bool { return f == chosen }
