//go:build !linux

package durable

import "math"

// FreeBytes is only known on Linux.
func FreeBytes(string) (int64, error) { return math.MaxInt64, nil }
