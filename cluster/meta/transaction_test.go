package meta

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

func bindTo(name, key string) Bind {
	return Bind{Binding{VHost: "/", Source: "amq.topic", Destination: name, RoutingKey: key}}
}

// foresee returns the commands as a transaction with the effect that they have on s.
func foresee(t *testing.T, s *State, creations bool, commands ...Command) Transaction {
	t.Helper()
	d, effect := NewDraft(s), &Effect{Creations: creations}
	for _, c := range commands {
		if _, err := d.Apply(c); err != nil {
			t.Fatalf("%#v: %v", c, err)
		}
		effect.Add(c, d.Changes())
	}
	return Transaction{Commands: commands, Effect: effect}
}

// The failed transaction shares its entry with commands that succeed, and so their trees.
func TestTransactionIsAllOrNothing(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	var seen []Change
	m.fsm.onApply = func(_, _ *State, changes []Change) { seen = append(seen, changes...) }
	failing := Transaction{Commands: []Command{queue("lost"), bindTo("first", "lost"), bindTo("missing", "k")}}
	whole := Transaction{Commands: []Command{queue("second"), bindTo("second", "k")}}
	outcomes := m.fsm.Apply(logEntry(t, m.index+1, queue("first"), bindTo("first", "k"), failing, whole, queue("third"))).([]outcome)
	for i, o := range outcomes {
		if failed := errors.Is(o.err, ErrNoQueue); failed != (i == 2) || (o.err != nil && !failed) {
			t.Errorf("command %d: %v", i, o.err)
		}
	}
	s := m.state()
	s.check()
	if s.Queue("/", "lost") != nil || s.NumQueues() != 3 || s.NumBindings() != 2 || len(seen) != 5 {
		t.Errorf("%d queues, %d bindings and %d changes, want 3, 2 and 5", s.NumQueues(), s.NumBindings(), len(seen))
	}
	if got, want := s.Queue("/", "second").ID, s.Queue("/", "first").ID+1; got != want {
		t.Errorf("the next queue has the ID %d, want %d", got, want)
	}
}

func TestTransactionHasTheForeseenEffect(t *testing.T) {
	t.Parallel()
	policy := func(definition string) Command {
		return PutPolicy{Policy{VHost: "/", Name: "p", Definition: []byte(definition)}}
	}
	inTeam := func(name string, durable bool) Command {
		return DeclareQueue{Queue{VHost: "team", Name: name, Type: TypeClassic, Durable: durable, Leader: "n1"}}
	}
	for _, c := range []struct {
		name      string
		creations bool
		meanwhile Command
		refused   bool
	}{
		{"another queue", true, queue("other"), false},
		{"the policy changes", false, policy(`{"max-length":2}`), true},
		{"the policy gets an owner", false, SetManagedBy{Object: &Policy{VHost: "/", Name: "p"}, Name: "b"}, true},
		{"the binding goes", false, Unbind(bindTo("old", "k")), true},
		{"the new queue is declared", false, queue("new"), false},
		{"the new queue is declared, which counts", true, queue("new"), true},
		{"the vhost gets a durable queue", false, inTeam("work", true), true},
		{"the vhost gets a transient queue", true, inTeam("replies", false), false},
	} {
		m := newMachine(t)
		m.ok(SetBehaviour{Release: NewestRelease}, PutVHost{VHost{Name: "team"}}, policy(`{}`), queue("old"), bindTo("old", "k"))
		change := foresee(t, m.state(), c.creations, policy(`{"max-length":1}`), queue("new"), Unbind(bindTo("old", "k")), DeleteVHost{"team"})
		m.ok(c.meanwhile)
		before := m.state()
		_, err := m.do(change)
		if c.refused != errors.Is(err, ErrChanged) || (!c.refused && err != nil) {
			t.Errorf("%s: %v", c.name, err)
		}
		if unchanged := m.state().SameDefinitions(before); unchanged != c.refused {
			t.Errorf("%s: the state is unchanged: %t", c.name, unchanged)
		}
	}
}

func TestSizeOfTransactions(t *testing.T) {
	t.Parallel()
	bindings := func(n int, key func() string) (c Transaction) {
		for i := range n {
			long := fmt.Sprintf("%0255d", i)
			c.Commands = append(c.Commands, Bind{Binding{VHost: strings.Repeat("v", 255), Source: long, Destination: long, RoutingKey: key()}})
		}
		return c
	}
	random := func(texts int) func() string {
		return func() (key string) {
			for range texts {
				key += rand.Text()
			}
			return key
		}
	}
	longest := bindings(10_000, random(9))
	if size := proto.Size(longest.encode()); !longest.Fits() || size > MaxCommandLen {
		t.Errorf("10,000 bindings with the longest names take %d bytes, and fit: %t", size, longest.Fits())
	}
	if bindings(10_000, random(18)).Fits() || bindings(maxTransactionCommands+1, random(0)).Fits() {
		t.Error("a transaction beyond the bounds fits")
	}
	invalid := Transaction{Commands: []Command{PutVHost{VHost{Name: "v", Description: "\xff"}}}}
	if err := checkEncoded(invalid.encode()); !errors.Is(err, ErrInvalidArgument) {
		t.Errorf("a command that cannot be encoded: %v", err)
	}
}
