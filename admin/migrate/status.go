package migrate

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/contain"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Bounds of a status.
const (
	maxClients   = 1000
	maxSentences = 100
	maxProgress  = 1 << 20 // bytes of the counts of single queues in the metadata
)

const stateStuck = "stuck"

// report is the status that a runner has published.
type report struct {
	revision uint64
	status   *adminv1.Migration
}

// Live returns the status if this node runs the migration, and otherwise nil. It must not be
// changed.
func (s *Service) Live() *adminv1.Migration {
	if r := s.live.Load(); r != nil && r.revision == s.broker.State().Migration().Revision {
		return r.status
	}
	return nil
}

// Stored returns what the metadata holds: the phase and the counts of moved messages. active
// reports whether a node should have a Live status.
func (s *Service) Stored() (status *adminv1.Migration, active bool) {
	state := s.broker.State()
	sp, progress := specIn(state), decodeProgress(state)
	status = sp.describe()
	status.Moved, status.Returned = progress.GetMoved(), progress.GetReturned()
	status.Queues, status.QueueCount = progress.GetQueues(), uint64(len(progress.GetQueues()))
	if !sp.active() { // those of a running job may yet be averted
		status.Warnings = progress.GetWarnings()
	}
	if !sp.active() && !sp.Forced {
		status.Check = progress.GetCheck()
	}
	return status, sp.active()
}

func (s *spec) describe() *adminv1.Migration {
	return &adminv1.Migration{Phase: s.Phase, From: s.From, Version: s.Version, Vhosts: s.VHosts, Back: s.Back, Revision: s.revision}
}

// text makes a name or an error fit for a protocol buffer.
func text(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func sentences(list []string) []string {
	list = shorten(list, maxSentences)
	for i := range list {
		list[i] = text(list[i])
	}
	return list
}

func (r *runner) publish() { r.live.Store(&report{r.spec.revision, r.describe()}) }

func (r *runner) describe() *adminv1.Migration {
	m := r.spec.describe()
	m.Moved, m.Returned = r.moved[there].Load(), r.moved[here].Load()
	if r.failure != nil {
		m.Error = text(r.failure.Error())
	}
	for n, p := range r.pairs {
		if r.surveys[there] == nil || !r.foreign(n) {
			q := r.describePair(p)
			m.Queues, m.Left, m.Here = append(m.Queues, q), m.Left+q.Left, m.Here+q.Here
		}
	}
	m.QueueCount = uint64(len(m.Queues))
	slices.SortFunc(m.Queues, func(a, b *adminv1.MigrationQueue) int {
		return cmp.Or(cmp.Compare(b.Problem, a.Problem), cmp.Compare(b.Left, a.Left), byName(a, b))
	})
	if r.surveys[there] == nil {
		return m
	}
	if !r.surveyed.IsZero() {
		m.Surveyed = timestamppb.New(r.surveyed)
	}
	clients := r.surveys[there].clients
	m.Clients, m.ClientCount = clients[:min(len(clients), maxClients)], uint64(len(clients))
	for _, f := range r.failures {
		m.Warnings = append(m.Warnings, f.text)
	}
	if m.Warnings = sentences(append(m.Warnings, r.losses.list(true)...)); r.spec.ending() {
		if m.Obstacles = sentences(r.obstacles()); len(m.Obstacles) == 0 && r.refuted != nil {
			m.Obstacles = []string{text(r.refuted.Error())}
		}
	}
	return m
}

func byName(a, b *adminv1.MigrationQueue) int {
	return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name))
}

func (r *runner) describePair(p *pair) *adminv1.MigrationQueue {
	s := p.look()
	remote, local := cmp.Or(s.queues[there], &queueInfo{}), cmp.Or(s.queues[here], &queueInfo{})
	out := &adminv1.MigrationQueue{
		Vhost: text(p.VHost), Name: text(p.Name), Type: remote.kind, State: "idle", Problem: text(r.problem(p.name, &s)),
		Left: uint64(remote.messages), Unacknowledged: uint64(remote.unacked), ConsumersThere: remote.clients,
		Here: uint64(local.messages), ConsumersHere: uint64(local.consumers), Moved: p.moved[there].Load(), Returned: p.moved[here].Load(),
		FailedDeliveries: uint32(s.limitUse.most), FailedWithoutProgress: uint32(s.limitUse.futile),
	}
	if s.attached[here] && out.ConsumersHere > 0 {
		out.ConsumersHere--
	}
	if s.caughtUp[there] {
		out.Left = 0
	} else if remote.stream() {
		out.Left -= min(out.Left, out.Moved+out.Returned)
	}
	switch {
	case !r.spec.chosen(p.VHost):
		out.State = "not chosen"
	case out.Problem != "":
		out.State = stateStuck
	case s.attached[there], s.fetching[there]:
		out.State = "pulling"
	case s.attached[here], s.fetching[here]:
		out.State = "returning"
	case remote.private() || local.private():
		out.State = "exclusive"
	case r.expiring(&s):
		out.State = "expiring"
	}
	return out
}

// problem says why a pair cannot move messages, or returns "".
func (r *runner) problem(n name, s *pairState) string {
	if s.stopped {
		return contain.ErrInternal.Error()
	}
	for i, sink := range s.sinks {
		if s.problems[i] != nil {
			return s.problems[i].Error()
		} else if sink != nil && sink.Blocked() != "" {
			return "the destination blocks publishers: " + sink.Blocked()
		}
	}
	if !s.complete() {
		return r.failures[queueID(n)].text
	}
	if r.spec.Phase == aborting { // a hold is no obstacle to that
		return ""
	}
	return s.withheld
}

// expiring reports whether messages are left to expire at the broker that is being left.
func (r *runner) expiring(s *pairState) bool {
	at := r.spec.leaving()
	return s.complete() && (s.expiring || s.retries()) && !r.spec.RestartDelays && !s.attached[at] && s.queues[at].ready > 0
}

// progress encodes the status with the given tallies in place of the present ones.
func (r *runner) progress(tallies map[*pair]tally) []byte {
	m := r.describe()
	for _, q := range m.Queues {
		p := r.pairs[name{q.Vhost, q.Name}]
		q.FailedDeliveries, q.FailedWithoutProgress = uint32(tallies[p].most), uint32(tallies[p].futile)
		q.State = ""
		if tallies[p].futile == 0 {
			continue
		}
		if s := p.look(); s.stoppedAtLimit() { // see awaitsRetry
			q.State = stateStuck
		}
	}
	return encodeProgress(m, r.losses.list(false))
}

// awaitsRetry reports whether a transfer is stuck after broken readings. A new job tries it again.
func awaitsRetry(s *meta.State) bool {
	return slices.ContainsFunc(decodeProgress(s).GetQueues(), func(q *adminv1.MigrationQueue) bool { return q.GetState() == stateStuck })
}

// encodeProgress keeps the counts of moved messages, the tallies and the losses. The result is never empty.
func encodeProgress(m *adminv1.Migration, losses []string) []byte {
	kept, size := &adminv1.Migration{From: m.GetFrom(), Moved: m.GetMoved(), Returned: m.GetReturned(), Warnings: losses}, 0
	kept.Revision = m.GetRevision()
	for _, q := range slices.SortedFunc(slices.Values(m.GetQueues()), byName) {
		if q.FailedDeliveries > 0 || q.FailedWithoutProgress > 0 || (q.Moved+q.Returned > 0 && size < maxProgress) {
			q = &adminv1.MigrationQueue{Vhost: q.Vhost, Name: q.Name, Type: q.Type, Moved: q.Moved, Returned: q.Returned,
				State: q.State, FailedDeliveries: q.FailedDeliveries, FailedWithoutProgress: q.FailedWithoutProgress}
			kept.Queues, size = append(kept.Queues, q), size+proto.Size(q)
		}
	}
	b, _ := proto.Marshal(kept) // its strings are valid UTF-8
	return b
}

// withCheck adds a result to what encodeProgress has returned.
func withCheck(progress []byte, result *adminv1.Check) []byte {
	b, _ := proto.MarshalOptions{}.MarshalAppend(progress, &adminv1.Migration{Check: result}) // its strings are valid UTF-8
	return b
}

func decodeProgress(s *meta.State) *adminv1.Migration {
	m := new(adminv1.Migration)
	_ = proto.Unmarshal(s.Migration().Progress, m) // encodeProgress has made it
	return m
}

// load continues from what earlier runs have saved.
func (r *runner) load() {
	state := r.broker.State()
	progress := decodeProgress(state)
	r.seen = decodeSeen(state.Migration().Seen)
	r.moved[there].Store(progress.GetMoved())
	r.moved[here].Store(progress.GetReturned())
	for _, loss := range progress.GetWarnings() {
		r.losses.add(loss, true)
	}
	for _, q := range progress.GetQueues() {
		p := r.pair(name{q.GetVhost(), q.GetName()})
		p.moved[there].Store(q.GetMoved())
		p.moved[here].Store(q.GetReturned())
		saved := tally{int64(q.GetFailedDeliveries()), int64(q.GetFailedWithoutProgress())}
		commanded := progress.GetRevision() != r.spec.revision
		p.state.limitUse = limitUse{tally: saved, saved: saved, failed: time.Now(), retry: commanded, risk: commanded && r.spec.Risks}
	}
}

// save writes what has changed to the metadata, even if ctx has ended.
func (r *runner) save(ctx context.Context) {
	state := r.broker.State()
	old, now := state.Migration(), specIn(state)
	update := meta.UpdateMigration{Revision: old.Revision}
	tallies := r.prepareTallies()
	if b := r.progress(tallies); !bytes.Equal(b, old.Progress) {
		update.Progress = b
	}
	// A start that adds vhosts, or the way back, has written more than this runner knows.
	current := slices.Equal(now.VHosts, r.spec.VHosts) && now.Back == r.spec.Back
	if b := r.seen.encode(); current && !bytes.Equal(b, old.Seen) {
		update.Seen = b
	}
	if now.ID != r.spec.ID || (!now.active() && !now.Forced) { // an end has saved more
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), savePause)
	defer cancel()
	if update.Progress != nil || update.Seen != nil {
		if err := r.commit(ctx, update); err != nil {
			r.log.Debug("the migration's progress was not saved", "error", err)
			return
		}
	}
	for p, saved := range tallies {
		p.change(func(s *pairState) { s.limitUse.saved = saved })
	}
}
