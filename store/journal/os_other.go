//go:build !linux

package journal

import (
	"errors"
	"os"
)

func openDirect(string) (*os.File, error) { return nil, errors.ErrUnsupported }

func evict(*os.File) {}

func bootID() uint64 { return 0 }

func allocate(*os.File, int64) bool { return false }
