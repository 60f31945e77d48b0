package invariant

import (
	"errors"
	"testing"
)

func TestBroken(t *testing.T) {
	Checking = true
	defer func() {
		if got, want := recover(), "a message is lost: damaged"; got != want {
			t.Errorf("panic with %v, want %q", got, want)
		}
	}()
	Broken("a message is lost", errors.New("damaged"))
}
