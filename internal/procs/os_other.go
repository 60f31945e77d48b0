//go:build !linux

package procs

import (
	"errors"
	"time"
)

func populate([]byte, bool) error { return errors.ErrUnsupported }

func systemUsage() (cpu time.Duration, faults int64) { return 0, 0 }
