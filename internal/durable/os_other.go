//go:build !linux

package durable

import (
	"math"
	"os"
)

// SyncData makes the content of f durable.
func SyncData(f *os.File) error { return f.Sync() }

// FreeBytes is only known on Linux.
func FreeBytes(string) (int64, error) { return math.MaxInt64, nil }
