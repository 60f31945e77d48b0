//go:build !linux || !(amd64 || arm64)

package durable

import "os"

// SyncData makes the content of f durable.
func SyncData(f *os.File) error { return f.Sync() }

// WriteSynced writes b to f at an offset, and makes the content of f durable.
func WriteSynced(f *os.File, b []byte, at int64) error { return writeThenSync(f, b, at) }
