package meta

import (
	"bytes"
	"errors"
	"reflect"
	"runtime/debug"
	"testing"
	"unsafe"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// definition is an entity of a kind that files define, and the command that stores it.
type definition struct {
	object Entity
	put    Command
}

// definitionsOf returns one definition of each kind, each after those that it needs.
func definitionsOf(owner string) []definition {
	v := VHost{Name: "v", Description: "shop", ManagedBy: owner}
	u := User{Name: "u", Tags: []string{"management"}, ManagedBy: owner}
	p := Permission{VHost: "v", User: "u", Read: ".*", ManagedBy: owner}
	topic := TopicPermission{VHost: "v", User: "u", Exchange: "x", Read: ".*", ManagedBy: owner}
	policy := Policy{VHost: "v", Name: "p", Operator: true, Definition: []byte("{}"), ManagedBy: owner}
	parameter := Parameter{VHost: "v", Component: "c", Name: "p", Value: []byte("1"), ManagedBy: owner}
	x := Exchange{VHost: "v", Name: "x", Type: "topic", Owner: Owner{"n1", 1}, ManagedBy: owner}
	q := Queue{VHost: "v", Name: "q", Type: TypeClassic, Durable: true, Leader: "n1", ManagedBy: owner}
	b := Binding{VHost: "v", Source: "x", Destination: "q", Arguments: []byte("\x01at\x01"), ManagedBy: owner}
	return []definition{
		{&v, PutVHost{v}},
		{&u, PutUser{u}},
		{&p, SetPermission{p}},
		{&topic, SetTopicPermission{topic}},
		{&policy, PutPolicy{policy}},
		{&parameter, PutParameter{parameter}},
		{&x, DeclareExchange{Exchange: x}},
		{&q, DeclareQueue{q}},
		{&b, Bind{b}},
	}
}

func TestOwnersAreStoredAndKept(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	for _, d := range definitionsOf("shop") {
		if got := versionOf(d.put); got != FeatureManaged {
			t.Errorf("%T with an owner has version %d", d.put, got)
		}
		m.ok(d.put)
	}
	for _, d := range definitionsOf("") {
		if got := versionOf(d.put); got >= FeatureManaged {
			t.Errorf("%T without an owner has version %d", d.put, got)
		}
		m.ok(d.put)
	}
	m.ok(PauseQueue{ID: m.state().Queue("v", "q").ID, Paused: true})
	restored, err := readSnapshot(bytes.NewReader(m.snapshot()), CommandVersion)
	testmust.Succeed(t, err)
	for _, d := range definitionsOf("") {
		if got := ManagedBy(restored.Namesake(d.object)); got != "shop" {
			t.Errorf("%T has the owner %q, want shop", d.object, got)
		}
	}

	m.ok(DeleteVHost{"v"}, DeleteUser{"u"})
	for _, d := range definitionsOf("") {
		m.ok(d.put)
		if got := ManagedBy(m.state().Namesake(d.object)); got != "" {
			t.Errorf("%T has the owner %q of a deleted one", d.object, got)
		}
	}
}

func TestSetManagedByChangesNothingElse(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	for _, d := range definitionsOf("") {
		if _, err := m.do(SetManagedBy{d.object, "shop"}); !errors.Is(err, ErrNoObject) {
			t.Errorf("a missing %T: got %v", d.object, err)
		}
		m.ok(d.put)
	}
	calls := 0
	m.fsm.onApply = func(_, _ *State, changes []Change) {
		calls++
		if changes == nil || len(changes) > 0 {
			t.Errorf("OnApply got %#v, want an empty list", changes)
		}
	}
	for _, d := range definitionsOf("") {
		before := m.state()
		m.ok(SetManagedBy{d.object, "shop"})
		if s := m.state(); ManagedBy(s.Namesake(d.object)) != "shop" || s.hash == before.hash {
			t.Errorf("got %+v with the hash %x, which was %x", s.Namesake(d.object), s.hash, before.hash)
		}
		m.state().check()
		m.ok(SetManagedBy{d.object, ""})
		if s := m.state(); !reflect.DeepEqual(s.Namesake(d.object), before.Namesake(d.object)) || s.hash != before.hash {
			t.Errorf("released: got %+v, want %+v", s.Namesake(d.object), before.Namesake(d.object))
		}
	}
	if want := 2 * len(definitionsOf("")); calls != want {
		t.Errorf("OnApply saw %d states, want %d", calls, want)
	}
}

func TestSetManagedByRefusesWhatNoFileDefines(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	delayed := m.ok(DeclareExchange{Exchange: Exchange{VHost: "/", Name: "later", Durable: true, Leader: "n1"}}).Exchange
	if _, err := m.do(SetManagedBy{m.state().Stores(delayed)[0], "shop"}); !errors.Is(err, ErrNoObject) {
		t.Errorf("a store: got %v", err)
	}
	if _, err := m.do(SetManagedBy{&Node{Name: "n1"}, "shop"}); !errors.Is(err, ErrInvalidArgument) {
		t.Errorf("a node: got %v", err)
	}
}

func TestOwnersShareTheirName(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection begins a new copy
	m := newMachine(t)
	for _, d := range definitionsOf("shop") {
		m.ok(d.put)
	}
	s := m.state()
	if unsafe.StringData(s.Queue("v", "q").ManagedBy) != unsafe.StringData(s.User("u").ManagedBy) {
		t.Error("each entity has its own copy of the name")
	}
}
