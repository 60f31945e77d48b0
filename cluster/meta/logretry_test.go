package meta

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestRetrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r retrier
		quit := make(chan struct{})
		r.quit.Store(&quit)
		check := func(what string, term bool, failure error, failures, wantCalls int, want error) {
			t.Helper()
			calls := 0
			err := r.run(term, func() error {
				if calls++; calls <= failures {
					return failure
				}
				return nil
			})
			if calls != wantCalls || !errors.Is(err, want) {
				t.Errorf("%s: %v after %d calls, want %v after %d", what, err, calls, want, wantCalls)
			}
		}
		check("entries on a failing disk", false, syscall.EIO, 3, 4, nil)
		check("entries on a full disk", false, syscall.ENOSPC, 3, 1, syscall.ENOSPC)
		check("the term on a full disk", true, syscall.ENOSPC, 3, 4, nil)
		close(quit)
		check("the term during a shutdown", true, syscall.EIO, 3, 1, errTermDropped)
		check("entries after a dropped term", false, nil, 0, 0, syscall.EIO)
	})
}
