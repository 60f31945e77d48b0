package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/membership"
)

func TestExitCode(t *testing.T) {
	_, notFound := os.Open("/nonexistent")
	tests := []struct {
		err  error
		want int
	}{
		{&usageError{"x"}, 64},
		{fmt.Errorf("store: %w", notFound), 74},
		{fmt.Errorf("listen: %w", &net.OpError{Op: "listen", Err: syscall.EADDRINUSE}), 74},
		{fmt.Errorf("sync: %w", syscall.ENOSPC), 74},
		{fmt.Errorf("definitions.load: %w", definitions.Errors{{Text: "wrong"}}), 78},
		{fmt.Errorf("cluster: %w", membership.ErrRemoved), 73},
		{errors.New("anything else"), 1},
	}
	for _, test := range tests {
		if got := exitCode(test.err); got != test.want {
			t.Errorf("%v: got %d, want %d", test.err, got, test.want)
		}
	}
}
