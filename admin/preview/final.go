package preview

import (
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/losses"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// ShortOfSpace warns that undo is on, but may not work.
const ShortOfSpace = "this may be final: a disk is short of space, so undo cannot store the messages now, and may erase them"

// Doomed is what a command deletes outright in one queue or exchange.
type Doomed struct {
	VHost, Kind, Name string
	Count             audit.Count
	Undo              time.Duration // how long undo is set to keep them, or 0
}

// Doom counts the messages of queues and stores that are deleted. undo is false if it keeps none.
func (c Cluster) Doom(queues []*meta.Queue, undo bool) (list []Doomed) {
	if len(queues) == 0 {
		return nil
	}
	held := c.broker.Records().Held(queues)
	for _, q := range queues {
		if held[q.ID] == nil {
			continue
		}
		d := Doomed{VHost: q.VHost, Kind: losses.Queue, Name: q.Name, Count: *held[q.ID]}
		if name, ok := q.StoreOf(); ok {
			d.Kind, d.Name = losses.Exchange, name
		}
		if undo {
			d.Undo = c.broker.UndoAgeOfDeletion(q)
		}
		list = append(list, d)
	}
	return list
}

// DoomVHost counts the messages that go with a vhost, including those that its links have parked.
func (c Cluster) DoomVHost(name string) []Doomed {
	elsewhere := func(q *meta.Queue) bool { return q.VHost != name && c.state.TenantOf(q) != name }
	return c.Doom(slices.DeleteFunc(slices.Collect(c.state.AllQueues()), elsewhere), false)
}

// outright finds what goes with the vhosts and links that changes delete.
func (c Cluster) outright(changes []*Change) (doomed []Doomed, warnings []string) {
	var backlogs []*meta.Queue
	removed := map[string]bool{}
	for _, change := range changes {
		if change.Removed {
			removed[change.VHost] = true
			doomed = append(doomed, c.DoomVHost(change.VHost)...)
			warnings = append(warnings, fmt.Sprintf("the deletion of vhost '%s' is final: undo keeps nothing of it", change.VHost))
		}
		queues, texts := c.endedLinks(change)
		backlogs, warnings = append(backlogs, queues...), append(warnings, texts...)
	}
	backlogs = slices.DeleteFunc(backlogs, func(q *meta.Queue) bool { return removed[q.VHost] })
	return append(doomed, c.Doom(backlogs, true)...), warnings
}

// Removal returns the effects of a command that deletes messages outright.
func (c Cluster) Removal(list []Doomed) *adminv1.Effects {
	return collect(func(add func(*effect)) uint64 { return c.report(list, add) })
}

func (c Cluster) report(list []Doomed, add func(*effect)) (discarded uint64) {
	for _, d := range list {
		e := &effect{changed: true, Effect: &adminv1.Effect{Vhost: d.VHost, Kind: d.Kind, Name: d.Name,
			Discarded: d.Count.Messages, Uncounted: d.Count.Uncounted}}
		if d.Count == (audit.Count{}) {
			e.say(false, "loses no messages")
		} else {
			c.loses(e, d.Count.String(), d.Undo)
		}
		discarded += e.Discarded
		add(e)
	}
	return discarded
}

// loses says that messages are deleted, and whether undo keeps them. undo is the time for which it is
// set to, or 0.
func (c Cluster) loses(e *effect, messages string, undo time.Duration) {
	switch {
	case undo == 0:
		e.cost("loses %s for good", messages)
	case c.shortOfSpace():
		e.endangered = true
		e.cost("loses %s", messages)
	default:
		e.cost("loses %s, which undo keeps for %v", messages, undo)
	}
}

// deletes is loses for a queue or store that a change deletes, once its count is in e.
func (c Cluster) deletes(e *effect, q *meta.Queue) {
	messages := (&audit.Count{Messages: e.Discarded, Uncounted: e.Uncounted}).String()
	if e.UpTo {
		messages = "up to " + messages
	}
	c.loses(e, messages, c.broker.UndoAgeOfDeletion(q))
}

// mayDefeatUndo reports whether messages are discarded that undo should keep, but has no room for.
func (c Cluster) mayDefeatUndo(all *adminv1.Effects) bool {
	relies := func(e *adminv1.Effect) bool {
		q := c.state.Queue(e.Vhost, e.Name)
		discards := e.Discarded > 0 || e.Uncounted
		return discards && e.Kind == "queue" && q != nil && c.broker.SettingsOf(q).Undo
	}
	return slices.ContainsFunc(all.Items, relies) && c.shortOfSpace()
}

// EndOfDowngrade warns that a change makes a release refuse the cluster's data.
func EndOfDowngrade(r meta.Release) string {
	return fmt.Sprintf("this ends the possibility of a downgrade to %s, which cannot read the data afterwards, even if you take the change back", r)
}

// DowngradeWarning is for a change that stores something which the oldest reader does not know.
func (c Cluster) DowngradeWarning() string {
	if c.state.Held() {
		return fmt.Sprintf("this is refused during upgrade hold, because it would rule out a downgrade to %s", c.state.OldestReader())
	}
	return EndOfDowngrade(c.state.OldestReader())
}

// endsDowngrade reports whether a change stores something that the oldest reader does not know.
func (c Cluster) endsDowngrade(change *Change) bool {
	closes := c.state.WouldClose
	return change.altersTooNew(c.state) ||
		slices.ContainsFunc(change.Put, func(p *meta.Policy) bool { return closes(meta.PutPolicy{Policy: *p}) }) ||
		slices.ContainsFunc(change.Parameters, func(p meta.Parameter) bool { return closes(meta.PutParameter{Parameter: p}) }) ||
		slices.ContainsFunc(change.Creates.Queues, func(q *meta.Queue) bool { return closes(meta.DeclareQueue{Queue: *q}) }) ||
		slices.ContainsFunc(change.Creates.Exchanges, func(x *meta.Exchange) bool { return closes(meta.DeclareExchange{Exchange: *x}) })
}
