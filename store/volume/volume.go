// Package volume fits a node's files and reserves to the size of its file system. From 1 GiB on they
// have their full sizes. On a smaller volume, such as a tmpfs in CI, those would leave no room for
// messages.
package volume

import "github.com/brokerd/brokerd/internal/durable"

// Size is the capacity of a file system in bytes. Zero stands for an unknown one, which counts as large.
type Size int64

const (
	mib = 1 << 20
	// large is the size from which nothing is scaled down.
	large = 1024 * mib
)

// Of returns the size of the file system of dir, or 0 if the system does not tell.
func Of(dir string) Size {
	_, size, err := durable.Space(dir)
	if err != nil {
		return 0
	}
	return Size(size)
}

// Small reports whether files and reserves are scaled down.
func (s Size) Small() bool { return s > 0 && s < large }

// Scale returns what a number of bytes, at most 1 GiB, comes to on this volume.
func (s Size) Scale(full int64) int64 {
	if !s.Small() {
		return full
	}
	return full * int64(s) / large
}

// Floor returns the free bytes that messages never take. The store needs them to delete and to
// compact, and cannot do with less than 16 MiB.
func (s Size) Floor() int64 { return max(s.Scale(64*mib), 16*mib) }

// ValueFile returns the size of the store's files, which is the unit in which it frees space.
func (s Size) ValueFile() int64 { return max(s.Scale(32*mib), 16*mib) }

// JournalFiles returns the size of the journal's first file, and the size that its files may reach.
func (s Size) JournalFiles() (first, largest int64) { return mib, s.Scale(64 * mib) }

// Ballast returns how many bytes a node keeps in its [Ballast]. Half of Floor lets the store delete,
// and has room for snapshots and the metadata. A journal needs the other half to go on.
func (s Size) Ballast(journal bool) int64 {
	n := s.Floor()
	if !journal {
		n /= 2
	}
	if s.Small() {
		return min(n, int64(s)/8)
	}
	return n
}
