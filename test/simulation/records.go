package simulation

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// recorded gives a lane's queue the policy key history, and the cluster an audit trail.
const recorded part = "history"

// storiesChecked is the number of messages of a lane whose history is looked up.
const storiesChecked = 30

func maybeRecorded(rng *rand.Rand, l parts) parts {
	if l.has(queues...) && !l.has(recorded) && rng.IntN(4) == 0 {
		return append(l, recorded)
	}
	return l
}

// configureRecords spares the other runs the time for one more Raft group.
func (w *world) configureRecords(c *config.Config) {
	if !slices.Concat(slices.Collect(maps.Values(w.Lanes))...).has(recorded) {
		c.Recording.AuditRetention = 0
	}
}

// dropRecords deletes the group of records, which rightly outlives all virtual hosts.
func (w *world) dropRecords() error {
	b := w.members()[0].Broker()
	if g := b.State().RecordGroup(); g != nil {
		_, err := b.Cluster().Propose(w.call(), meta.DropReplicaGroup{ID: g.ID})
		return errors.Join(err, errors.New("the group of records is still there"))
	}
	return nil
}

// checkRecords compares the history of some messages with what their clients saw.
func (w *world) checkRecords() {
	for _, l := range w.lanes {
		if !l.has(recorded) {
			continue
		}
		c, rng := newChecker(&w.history, l), w.random(recorded, l.vhost)
		// Only these publishers give their messages ids.
		sent := slices.DeleteFunc(slices.Clone(l.publishes), func(p *publish) bool { return !parts{publish091, publishTx}.has(p.by.client) })
		for _, i := range rng.Perm(len(sent))[:min(len(sent), storiesChecked)] {
			var story *adminv1.GetMessageHistoryResponse
			w.await("history", func() (err error) {
				story, err = pick(rng, w.members()...).Admin().GetMessageHistory(w.call(),
					&adminv1.GetMessageHistoryRequest{Vhost: l.vhost, MessageId: sent[i].id})
				return err
			})
			c.checkStory(sent[i].id, story)
		}
		w.locked(func() { w.violations = append(w.violations, c.found...) })
	}
}

// A step is a kind of event on a node.
type step struct{ event, node string }

// checkStory requires that the history has each step that surely took place outside its gaps, and no
// publish, ack or rejection that no client has made.
func (c *checker) checkStory(id string, story *adminv1.GetMessageHistoryResponse) {
	told, least, most := map[step]int{}, map[step]int{}, map[step]int{}
	for _, e := range story.GetEvents() {
		told[step{e.GetEvent(), e.GetNode()}]++
	}
	saw := func(s step, when span, surely bool) {
		if most[s]++; surely && !c.inGap(story, s.node, when) {
			least[s]++
		}
	}
	direct := !c.has(links...) && c.entry() == topicExchange
	for _, p := range c.sent[id] {
		saw(step{"published", p.by.node}, p.span, direct && p.outcome == confirmed)
	}
	for _, d := range c.got[id] {
		saw(step{"delivered", d.by.node}, span{d.from - heardTime, d.from}, true)
		saw(step{string(d.outcome), d.by.node}, span{d.from - heardTime, d.to + heardTime}, d.outcome != open && !c.takenBack(d, never))
	}
	for s, n := range least {
		if told[s] < n {
			c.report("history", fmt.Sprintf("%v is missing from %v", s, story), id)
		}
	}
	for s, n := range told {
		if n > most[s] && (s.event == string(acked) || s.event == string(rejected) || s.event == "published" && direct || c.sent[id] == nil) {
			c.report("history", fmt.Sprintf("%v is invented in %v", s, story), id)
		}
	}
	if len(story.GetGaps()) > 0 && !c.disturbed(span{0, never}) {
		c.report("history", fmt.Sprint("there are gaps without a fault: ", story.GetGaps()))
	}
}

func (c *checker) inGap(story *adminv1.GetMessageHistoryResponse, node string, when span) bool {
	return slices.ContainsFunc(story.GetGaps(), func(g *adminv1.RecordGap) bool {
		return (g.GetNode() == "" || g.GetNode() == node) && when.overlaps(span{g.GetFrom().AsTime().Sub(c.start), g.GetTo().AsTime().Sub(c.start)})
	})
}
