package frontend

import (
	"errors"
	"slices"
	"testing"
)

// TestDisabledMechanism has a client use a mechanism that it was not offered.
func TestDisabledMechanism(t *testing.T) {
	t.Parallel()
	c := &Conn{opts: &Options{Mechanisms: []string{"EXTERNAL", "AMQPLAIN"}}}
	if got := c.Mechanisms(); !slices.Equal(got, []string{"AMQPLAIN"}) {
		t.Errorf("offers %q, want AMQPLAIN", got)
	}
	var refused malformedLogin
	if _, err := c.readResponse("PLAIN", []byte("\x00guest\x00guest")); !errors.As(err, &refused) {
		t.Errorf("PLAIN: got %v, want a refusal", err)
	}
}
