package meta

import (
	"errors"
	"testing"
)

func TestRenewExchange(t *testing.T) {
	t.Parallel()
	renew, binding := RenewExchange{VHost: "/", Name: "x"}, toQueue("x", "q", "")
	if got, err := decodeCommand(renew.encode()); err != nil || got != Command(renew) || versionOf(renew) != FeatureRenewals {
		t.Errorf("it is decoded as %+v, %v, and has version %d", got, err, versionOf(renew))
	}
	if _, err := renew.apply(newTxn(newMachine(t).state())); !errors.Is(err, ErrNoExchange) {
		t.Errorf("a missing exchange gives %v", err)
	}
	for name, c := range map[string]struct {
		commands []Command
		stays    bool
	}{
		"not renewed": {nil, false},
		"renewed":     {[]Command{renew}, true},
		"bound again": {[]Command{renew, Bind{binding}}, false},
		"unbound":     {[]Command{renew, Unbind{binding}}, false},
	} {
		m := newMachine(t)
		m.ok(DeclareExchange{Exchange: Exchange{VHost: "/", Name: "x", Type: "fanout", Durable: true, AutoDelete: true}})
		q := m.ok(DeclareQueue{Queue{VHost: "/", Name: "q", Type: TypeClassic, Durable: true, Leader: "n1"}}).Queue
		m.ok(append([]Command{Bind{binding}}, c.commands...)...)
		if x := m.state().Exchange("/", "x"); x != nil && decodeExchange(x.encode()).Renewed != x.Renewed {
			t.Errorf("%s: a snapshot loses the mark", name)
		}
		m.ok(DeleteQueue{VHost: "/", Name: "q", ID: q.ID})
		if x := m.state().Exchange("/", "x"); (x != nil) != c.stays || (x != nil && x.Renewed) {
			t.Errorf("%s: the exchange is %+v after the deletion of its queue", name, x)
		}
	}
}
