//go:build !linux

package volume

import "os"

// allocate is nil, because only Linux is asked to allocate space.
var allocate func(f *os.File, from, to int64) error
