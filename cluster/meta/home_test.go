package meta

import (
	"errors"
	"testing"
)

func TestHomesMustBeMembers(t *testing.T) {
	t.Parallel()
	for name, on := range map[string]func(node string) Command{
		"a queue": func(node string) Command {
			return DeclareQueue{Queue{VHost: "/", Name: "q", Durable: true, Leader: node}}
		},
		"a store": func(node string) Command {
			return DeclareExchange{Exchange: Exchange{VHost: "/", Name: "x", Durable: true, Leader: node}}
		},
		"a sequencer": func(node string) Command {
			return DeclareExchange{Exchange: Exchange{VHost: "/", Name: "x", Durable: true, Sequencer: node}}
		},
		"an added sequencer": func(node string) Command {
			return DeclareExchange{Exchange: Exchange{VHost: "/", Name: "old", Durable: true, Sequencer: node}}
		},
	} {
		for _, release := range []Release{Release07, Release08} {
			m := newMachine(t)
			m.ok(SetBehaviour{Release: release}, StartNode{Node: "n2"}, RemoveNode{Node: "n2"})
			m.ok(DeclareExchange{Exchange: Exchange{VHost: "/", Name: "old", Durable: true}})
			_, err := m.do(on("n2"))
			if refused := errors.Is(err, ErrNoNode); refused != (release == Release08) {
				t.Errorf("%s on a removed node, in a log of %s: %v", name, release, err)
			}
			m.ok(on("n1"))
			for q := range m.state().AllQueues() {
				if got := m.state().Homeless(q); got != (release == Release07) {
					t.Errorf("%s in a log of %s is homeless: %t", name, release, got)
				}
			}
		}
	}
}
