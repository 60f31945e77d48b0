//go:build !linux

package store

import (
	"errors"
	"os"
)

// releasePages is only needed where mapped pages count as memory of the process.
func releasePages(string, func(path string) bool) error { return nil }

func mapFile(name string) (b []byte, unmap func(), err error) {
	b, err = os.ReadFile(name)
	return b, func() {}, err
}

const truncatesMapped = false

// allocate is only known on Linux.
func allocate(*os.File, int64, int64) error { return nil }

func copiesOnWrite(string) bool { return false }

const prefills = false

func dropReadAhead(*os.File, int64) {}

func writeDirect(string, []byte, int64) error { return errors.ErrUnsupported }

func takeError([]byte) {}

func overwriteInPlace(...string) (bool, error) { return false, nil }

func fileInMemory(int64) (*os.File, error) { return nil, errors.ErrUnsupported }
