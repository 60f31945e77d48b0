package network

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func inCluster() string { return "cluster" }

func TestOnlyACallByNameInvites(t *testing.T) {
	t.Parallel()
	caller := serve(t, Options{Node: "a", ClusterID: inCluster})
	for name, invited := range map[string]bool{"member": true, "stranger": false} {
		empty := serve(t, Options{Node: "new " + name, Name: name})
		former := Identity{Node: "former " + name, Name: "member", Address: empty.Advertised()}
		if err := caller.Learn(former); err != nil {
			t.Fatal(err)
		}
		if _, err := caller.dialNode(timeout(t), former.Node, kindBeats); !vacant(err) {
			t.Fatalf("%s: the call ends with %v", name, err)
		}
		testwait.Until(t, "the end of the handshake", func() bool {
			empty.mu.Lock()
			defer empty.mu.Unlock()
			return empty.handshakes == 0
		})
		// An earlier release joins whatever it knows.
		if (len(empty.Inviters()) > 0) != invited || (len(empty.Known()) > 0) != invited {
			t.Errorf("%s is invited by %v, and knows %v", name, empty.Inviters(), empty.Known())
		}
	}
}

func TestStartingProcessCampaignsOnceItAnswers(t *testing.T) {
	t.Parallel()
	voter := serve(t, Options{Node: "a"})
	voter.Transport()
	starting := open(t, Options{Node: "b"})
	campaign := func() error {
		c, _, err := starting.connect(timeout(t), voter.Advertised(), kindRaft, "a", "")
		if err != nil {
			return err
		}
		return c.Close()
	}
	voter.Watch([]string{"b"})
	if err := campaign(); !errors.Is(err, ErrNotReady) {
		t.Errorf("a process that answers no call gets %v", err)
	}
	starting.Serve()
	testwait.Until(t, "a connection", func() bool { return campaign() == nil })
}

// A starting node admits all campaigns until it has read who the members are.
func TestWatchEndsOnlyUnconfirmedCampaigns(t *testing.T) {
	t.Parallel()
	voter := serve(t, Options{Node: "a"})
	voter.Transport()
	campaigners := func() (nodes []string) {
		voter.mu.Lock()
		defer voter.mu.Unlock()
		for c := range voter.conns {
			if c.campaigns {
				nodes = append(nodes, c.peer.Node)
			}
		}
		return nodes
	}
	clone, member := open(t, Options{Node: "clone"}), open(t, Options{Node: "member"})
	member.TakePlace()
	for _, n := range []*Network{clone, member} {
		c, _, err := n.connect(timeout(t), voter.Advertised(), kindRaft, "a", "")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	testwait.Until(t, "both connections", func() bool { return len(campaigners()) == 2 })
	voter.Watch([]string{"clone", "member"})
	testwait.Until(t, "the member's connection alone", func() bool { return slices.Equal(campaigners(), []string{"member"}) })
}

func TestWhoHoldsAPlace(t *testing.T) {
	t.Parallel()
	n := open(t, Options{Node: "a"})
	n.Watch([]string{"b"})
	b, old, answering := Identity{Node: "b"}, time.Now().Add(-callBackTime), [runSize]byte{1}
	n.detector.noteAnswer(&hello{id: b, run: answering})
	for name, c := range map[string]struct {
		conn  *conn
		holds bool
	}{
		"a process that cannot be called": {&conn{peer: b, began: old}, false},
		"one that has only just called":   {&conn{peer: b, began: time.Now().Add(time.Hour)}, true},
		"one that has answered":           {&conn{peer: b, began: old, run: answering}, true},
		"a running member":                {&conn{peer: b, began: old, standing: standingMember}, true},
		"one that nothing calls":          {&conn{peer: Identity{Node: "c"}, began: old}, true},
	} {
		if got := n.holdsPlace(c.conn); got != c.holds {
			t.Errorf("%s holds the place: %t", name, got)
		}
	}
}
