package simulation

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/contract"
)

// defaults are the scenarios of a plain "go test". Each must carry out all its events, and judge cases
// of its rules.
var defaults = map[string]struct {
	scenario
	rules []string
}{
	"moves": {scenario{
		Seed: 1, Latency: 2 * time.Millisecond, Aimed: true,
		Lanes: map[string]parts{
			"counts":     {classic, deliveryLimit, delayedRetry, deadLetters, backlog},
			"lifetimes":  {classic, queueTTL, messageTTL, deadLetters, backlog, consume091, consumeSTOMP},
			"priorities": {quorum, priorities, backlog, publish10, consume10},
			"bytes":      {quorum, rejectPublish, byteLimit, publishSTOMP, consumeGet},
		},
		Events: append(inTurn(move, move, convert, move), event{Part: undone}),
	}, []string{"counted", "limit", "early", "ttl", "priority", "bytes", "undo"}},
	"kills": {scenario{
		Seed: 2, Latency: 10 * time.Millisecond, Aimed: true, RabbitMode: true,
		Lanes: map[string]parts{
			"settlements": {quorum, twoPriorities, deliveryLimit, deadLetters, backlog, consume091, consume10, consumeSTOMP},
			"stream":      {stream, publishStream, consumeStream},
		},
		Events: inTurn(kill, kill, isolate, kill),
	}, []string{contract.QuorumAcks, "counted", "marked", "gap", "two priorities"}},
	"files": {scenario{
		Seed: 6, Latency: 2 * time.Millisecond,
		Lanes:  map[string]parts{"a": {classic}},
		Events: append(inTurn(kill, backUp, isolate, killAll), event{Part: topologyFiles}),
	}, []string{"one topology", "deployed", "whole file", "managed"}},
	"power cuts": {scenario{
		Seed: 3, Aimed: true, Paging: true, From: meta.Release05,
		Lanes: map[string]parts{
			"classic": {classic, mediumBodies, deadLetters, publishTx, consumeTx},
			"session": {mqttSession, publishQoS1, publishQoS2},
		},
		Events: append(inTurn(powerCut, powerCut, powerCut, blackout), event{Part: lastWords}, event{Part: finishUpgrade, At: 5 * time.Second}),
	}, []string{"kept", "lost", "again", "upgrade"}},
	"switchover": {scenario{
		Seed: 4, FarNodes: 1, Distance: 10 * time.Millisecond,
		Lanes:  map[string]parts{"a": {quorum, groups, consume091}, "b": {classic, queueShovel, consumeAuto}, "c": {mqttShared}},
		Events: append(inTurn(standby, rotation, restart, switchover), event{Part: tokenRing}),
	}, []string{"command", "token"}},
	"promotion": {scenario{
		Seed: 5, FarNodes: 1, Distance: 40 * time.Millisecond,
		Lanes:  map[string]parts{"a": {classic, delays, publish091}, "b": {stream}, "c": {mqttClean}},
		Events: append(inTurn(standby, cutSites, promotion, rescue, followAgain), event{Part: tokenRing}),
	}, []string{"promoted", "token"}},
}

// inTurn returns short events that follow each other.
func inTurn(kinds ...part) (events []event) {
	for i, p := range kinds {
		at := calmStart + time.Duration(i)*4*time.Second
		events = append(events, event{Part: p, At: at, For: given(!commands.has(p) && !recoveries.has(p), 2*time.Second), Node: i})
	}
	return events
}

func TestDefaultsCover(t *testing.T) {
	var covered parts
	for name, d := range defaults {
		for _, l := range d.Lanes {
			if !l.valid() {
				t.Errorf("%s: %v is no lane", name, l)
			}
			covered = append(covered, l...)
		}
		for _, e := range d.Events {
			covered = append(covered, e.Part)
		}
	}
	for _, p := range slices.Concat(sinks, publishers, consumers, commands, parts{kill, powerCut, blackout, restart, isolate, move, convert}) {
		if !covered.has(p) {
			t.Errorf("no default scenario has %s", p)
		}
	}
}

func TestDefaults(t *testing.T) {
	for name, d := range defaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, dir := d.withRandomValues(), filepath.Join(*failures, name)
			r := simulate(t, s, dir)
			if len(r.Violations) > 0 {
				explain(t, s, r.Violations[0], dir)
				return
			}
			for _, e := range s.Events {
				if e.At > 0 && !(scenario{Events: r.Done}).plans(e.Part) {
					t.Errorf("no %s was carried out", e.Part)
				}
			}
			for _, rule := range d.rules {
				if c := r.Tally[rule]; c.Cases == c.Excused {
					t.Errorf("the rule %q has judged no case:\n%v", rule, r.Tally)
				}
			}
		})
	}
}
