package auth

import (
	"context"
	"errors"
	"strconv"
	"testing"
)

// fixedBackend answers every login with err, or accepts it if err is nil.
type fixedBackend struct {
	name string
	err  error
}

func (b fixedBackend) Name() string { return b.name }

func (b fixedBackend) Login(_ context.Context, c Credentials) (*Identity, error) {
	if b.err != nil {
		return nil, b.err
	}
	return &Identity{Name: c.Name}, nil
}

func TestChain(t *testing.T) {
	for _, c := range []struct {
		answers []error
		backend string
		err     error
	}{
		{nil, "", ErrLoginRefused},
		{[]error{nil, nil}, "0", nil},
		{[]error{ErrLoginRefused, nil}, "1", nil},
		{[]error{ErrLoginRefused, ErrLoginRefused}, "", ErrLoginRefused},
		{[]error{ErrLoginDelayed, nil}, "", ErrLoginDelayed},
	} {
		var chain Chain
		for i, err := range c.answers {
			chain.Append(fixedBackend{strconv.Itoa(i), err})
		}
		id, err := chain.Login(t.Context(), Credentials{Name: "u"})
		if !errors.Is(err, c.err) || err == nil && id.Backend != c.backend {
			t.Errorf("%v: got %+v, %v, want backend %q, %v", c.answers, id, err, c.backend, c.err)
		}
	}
}

func TestNameAloneGrantsNothing(t *testing.T) {
	id := &Identity{Name: "admin"}
	if !id.Elevate().Allows(Read, Resource{}) {
		t.Error("an elevated identity is refused")
	}
	if id.AllowsVHost("/") || id.Allows(Read, Resource{}) || id.Stored() != nil || id.Key() == "admin" {
		t.Errorf("%+v has rights", id)
	}
}
