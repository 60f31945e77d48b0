//go:build darwin || freebsd

package durable

import "golang.org/x/sys/unix"

// blockUnit returns the bytes of the blocks that st counts.
func blockUnit(st *unix.Statfs_t) int64 { return int64(st.Bsize) }
