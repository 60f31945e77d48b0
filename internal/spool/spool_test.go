package spool

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// gated is an output that blocks until open is closed.
type gated struct {
	open  chan struct{}
	lines []string
}

func (g *gated) Write(line []byte) (int, error) {
	<-g.open
	g.lines = append(g.lines, strings.TrimSpace(string(line)))
	return len(line), nil
}

func TestBlockedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &gated{open: make(chan struct{})}
		var w *Writer
		w = New(out, func(lines int) { fmt.Fprintln(w, "dropped", lines) })
		began := time.Now()
		for i := range 8 {
			fmt.Fprint(w, strings.Repeat(" ", capacity/4), i)
		}
		if took := time.Since(began); took != patience {
			t.Errorf("the writes took %v, want %v", took, patience)
		}
		w.Flush(time.Second) // returns although the output is blocked
		close(out.open)
		w.Flush(time.Second)
		fmt.Fprintln(w, "at once")
		if want := []string{"0", "1", "2", "3", "4", "dropped 3", "at once"}; !slices.Equal(out.lines, want) {
			t.Errorf("lines %q, want %q", out.lines, want)
		}
	})
}
