package frontend

import (
	"errors"
	"testing"
)

// TestDisabledMechanism has a client use a mechanism that it was not offered.
func TestDisabledMechanism(t *testing.T) {
	t.Parallel()
	c := &conn{opts: &Options{Mechanisms: []string{"EXTERNAL", "AMQPLAIN"}}}
	if got := c.mechanisms(); got != "AMQPLAIN" {
		t.Errorf("offers %q, want AMQPLAIN", got)
	}
	var refused *refusal
	if _, _, err := c.authenticate("PLAIN", []byte("\x00guest\x00guest")); !errors.As(err, &refused) {
		t.Errorf("PLAIN: got %v, want a refusal", err)
	}
}
