package testlog

import (
	"bytes"
	"fmt"
	"testing"
)

func TestJournalKeepsLatestLines(t *testing.T) {
	j := new(journal)
	if got := j.latest(); len(got) != 0 {
		t.Errorf("an empty journal has %q", got)
	}
	for i := range 20000 {
		fmt.Fprintf(j, "line %d\n", i)
	}
	got := j.latest()
	if len(got) > shown || len(got) < shown-100 || !bytes.HasPrefix(got, []byte("line ")) || !bytes.HasSuffix(got, []byte("line 19999\n")) {
		t.Errorf("%d bytes, from %q to %q; want whole lines, the last %d bytes", len(got), got[:20], got[len(got)-20:], shown)
	}
}
