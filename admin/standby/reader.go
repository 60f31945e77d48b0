package standby

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// maxOpens bounds the queues that a round compares.
	maxOpens = 2500
	// maxLaggards bounds those that a report names.
	maxLaggards = 20
)

// reader asks a cluster for rounds, and tracks which node feeds it each queue. A queue with a feed and
// without an update has not changed. After an error a reader is useless.
type reader struct {
	ask           func(context.Context, *request) (*reply, error)
	token, number uint64
	defs          *meta.State // of the source; nil before the first round
	path          meta.Path   // what defs covers
	feeds         map[uint64]feed
	unwanted      []uint64          // feeds that the source has, and this reader has dropped
	silent        map[string]string // the nodes that have missed the last round, and why
}

type feed struct {
	node string
	place
}

// round is the outcome of one.
type round struct {
	*roundReply
	role     meta.PairRole      // of the source
	version  uint32             // likewise
	absent   []string           // see roundRequest
	updates  map[uint64]*update // of queues with a feed
	diverged []*meta.Queue
	lagging  map[uint64]string
	busy     string
	changed  bool // it has brought something
	hurry    bool // the next one would bring more of what lags
}

// restart drops all feeds.
func (rd *reader) restart() { rd.token, rd.feeds = rand.Uint64(), map[uint64]feed{} }

// drop gives up the feed of a queue, so that a later round opens another.
func (rd *reader) drop(r *round, id uint64, why string) {
	delete(rd.feeds, id)
	delete(r.updates, id)
	r.lagging[id] = why
}

// unfed returns the wanted queues that the next round should open.
func (rd *reader) unfed(wanted func(*meta.Queue) bool) (list []*meta.Queue) {
	for q := range cmp.Or(rd.defs, new(meta.State)).AllQueues() {
		if _, ok := rd.feeds[q.ID]; !ok && rd.silent[q.Leader] == "" && wanted(q) {
			list = append(list, q)
		}
	}
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] }) // some may never open
	return list[:min(len(list), maxOpens)]
}

// read runs a round.
func (rd *reader) read(ctx context.Context, ask roundRequest) (*round, error) {
	rd.number++
	if ask.Token, ask.Number, ask.Close = rd.token, rd.number, rd.unwanted; rd.defs != nil {
		ask.Index = rd.defs.Index()
	}
	if ask.Urgent {
		ask.Absent = slices.Sorted(maps.Keys(rd.silent))
	}
	a, err := rd.ask(ctx, &request{Op: opRound, Round: ask})
	if err != nil {
		return nil, err
	}
	if a.Round.History.WentBack {
		return nil, errWentBack
	}
	if a.Round.Delta.Base != 0 && a.Round.Delta.Covers() != rd.path {
		return nil, errChanged // by an upgrade; the next reader gets all definitions
	}
	rd.path = a.Round.Delta.Covers()
	before := rd.defs
	if rd.defs, err = a.Round.Delta.Apply(before); err != nil {
		return nil, err
	}
	r := &round{roundReply: &a.Round, role: a.From.Role, updates: map[uint64]*update{}, lagging: map[uint64]string{}, changed: !rd.defs.SameDefinitions(before)}
	r.version, r.absent = a.From.Version, ask.Absent
	maps.DeleteFunc(rd.feeds, func(id uint64, f feed) bool {
		q, p := rd.defs.QueueByID(id), r.Parts[f.node]
		return q == nil || placeOf(q) != f.place || p == nil || p.Failure != "" || p.Fresh
	})
	rd.unwanted, rd.silent = nil, map[string]string{}
	failures := map[uint64]string{}
	for node, p := range r.Parts {
		r.hurry = r.hurry || p.Full
		if r.busy = cmp.Or(r.busy, p.Busy); p.Failure != "" {
			rd.silent[node] = p.Failure
		}
		for id, u := range p.Updates {
			if u.Failure == "" {
				rd.take(r, node, id, u)
			} else if failures[id] = u.Failure; rd.feeds[id].node == node {
				delete(rd.feeds, id)
			}
		}
	}
	for q := range rd.defs.AllQueues() {
		if _, ok := rd.feeds[q.ID]; ok {
			continue
		}
		r.lagging[q.ID] = "it waits to be compared"
		if why := cmp.Or(rd.silent[q.Leader], failures[q.ID]); why != "" || ask.Open[q.ID] != nil {
			r.lagging[q.ID] = "its source cannot be read: " + cmp.Or(why, errLeaderless.Error())
		}
	}
	// A queue's former leader may have fed it too, and Close goes to all nodes.
	rd.unwanted = slices.DeleteFunc(rd.unwanted, func(id uint64) bool { return rd.feeds[id] != feed{} })
	return r, nil
}

// take adds a node's update to r, if that node feeds the queue.
func (rd *reader) take(r *round, node string, id uint64, u *update) {
	q := rd.defs.QueueByID(id)
	if u.Opened != nil && q != nil && *u.Opened == placeOf(q) {
		if u.Diverged {
			r.diverged = append(r.diverged, q)
			return
		}
		rd.feeds[id] = feed{node, *u.Opened}
	}
	if rd.feeds[id].node != node {
		rd.unwanted = append(rd.unwanted, id)
		return
	}
	r.updates[id], r.changed = u, r.changed || u.Opened != nil || u.Content != content{}
	if u.Lag != "" {
		r.lagging[id] = u.Lag
	}
	if u.Busy {
		r.busy = cmp.Or(r.busy, describe(q)+" still has messages in flight")
	}
}

// laggards names the oldest of the queues that lag.
func (rd *reader) laggards(r *round) (list []laggard) {
	for _, id := range slices.Sorted(maps.Keys(r.lagging))[:min(len(r.lagging), maxLaggards)] {
		q := rd.defs.QueueByID(id)
		list = append(list, laggard{q.VHost, q.Name, r.lagging[id]})
	}
	return list
}
