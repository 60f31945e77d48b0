package durable

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// blockUnit returns the bytes of the blocks that st counts. Bsize is only the best size for a
// transfer, which virtiofs and NFS may set far higher.
func blockUnit(st *unix.Statfs_t) int64 { return int64(cmp.Or(st.Frsize, st.Bsize)) }
