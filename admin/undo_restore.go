package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// undoing is one call of RestoreKept.
type undoing struct {
	*undoService
	undo.Selection
	access    *cluster.Access
	name      undo.Name
	to        string
	elsewhere bool // to is not the object that the messages have left
	dryRun    bool
	newKey    *string // for unroutable messages; nil keeps their own
	out       grpc.ServerStreamingServer[adminv1.RestoreKeptResponse]
	totals    adminv1.RestoreKeptResponse
	report    check.Report

	protected bool // this call has given the target undo
	forbidden int  // unroutable messages for whose keys the caller lacks a permission
}

// RestoreKept runs on the node that is asked, which knows the caller's rights.
func (svc *undoService) RestoreKept(r *adminv1.RestoreKeptRequest, out grpc.ServerStreamingServer[adminv1.RestoreKeptResponse]) (err error) {
	u := &undoing{undoService: svc, dryRun: r.GetDryRun(), newKey: r.RoutingKey, out: out}
	if u.Selection, err = selectionOf(r); err != nil {
		return err
	}
	u.Doubt = func(why string) { u.report.Failf("%s", why) }
	kind := r.GetKind()
	if onlyUnroutable(r) {
		kind = cmp.Or(kind, undo.KindExchange)
	}
	if u.access, u.name, err = svc.open(out.Context(), r.GetVhost(), kind, r.GetName()); err != nil {
		return err
	}
	u.totals.Kind = u.name.Kind()
	u.to = cmp.Or(r.GetTo(), u.name.Object())
	u.elsewhere = u.to != u.name.Object() || (r.GetTo() != "" && u.name.Kind() == undo.KindExchange)
	if u.name.Kind() == undo.KindStream && hasConditions(r.GetFilter()) {
		return violation("filter", "a stream is restored only as a whole")
	}
	if err := u.check(); err != nil {
		return toStatus(err)
	}
	if onlyUnroutable(r) {
		if err := u.checkUnroutable(r); err != nil {
			return err
		}
	}
	if err = u.runAll(out.Context()); errors.Is(err, undo.ErrBusy) {
		return status.Error(codes.Aborted, err.Error())
	} else if errors.Is(err, undo.ErrOvertaken) || errors.Is(err, undo.ErrWouldDisplace) {
		err = status.Error(codes.FailedPrecondition, err.Error())
	}
	if err == nil && u.totals.Restored == 0 && !u.totals.Declared && u.namesLiveStream() {
		u.warn("%s", u.onlyDeletedStreams())
	}
	u.totals.Check = u.report.Proto()
	for _, failure := range u.totals.Check.Failures { // for the clients that read only the warnings
		u.warn("%s", failure)
	}
	audit.ActorOf(out.Context()).Removed.Add(&audit.Count{Messages: u.totals.Restored})
	return recordsStatus(cmp.Or(err, u.tell(0))) // tells the counts after a failure too
}

// onlyDeletedStreams explains why a stream that exists has nothing to restore.
func (u *undoing) onlyDeletedStreams() string {
	name := text(u.name.Object())
	return fmt.Sprintf("undo keeps a stream only when it is deleted, and nothing that retention or a trim has removed from '%s': "+
		"see its limits and its first offset (%s)", name, shell.Offer(u.broker.ClusterID(), "streams status", name).In(u.name.VHost.Name))
}

// namesLiveStream reports whether the caller asks for the messages of a stream that exists.
func (u *undoing) namesLiveStream() bool {
	q := u.access.State().Queue(u.name.VHost.Name, u.name.Object())
	return q != nil && q.IsStream() && u.name.Kind() != undo.KindExchange
}

func selectionOf(r *adminv1.RestoreKeptRequest) (undo.Selection, error) {
	f, err := newMessageFilter(r.GetFilter())
	s := undo.Selection{Since: timeOrZero(r.GetSince()), Until: timeOrZero(r.GetUntil()),
		Match: func(m *block.Record) bool { return f.match(m.RoutingKey, m.Properties, m.Body) }}
	for _, reason := range r.GetReasons() {
		kept := undo.ReasonsFor(reason)
		s.Reasons = append(s.Reasons, kept...)
		if why := neverKept[reason]; why != "" {
			err = violation("reasons", "got %q, but %s", reason, why)
		} else if kept == nil {
			err = violation("reasons", "got %q, want some of %s", reason, strings.Join(undo.Reasons, ", "))
		}
	}
	if len(s.Reasons) == 0 {
		s.Reasons = slices.DeleteFunc(slices.Clone(undo.Reasons), func(reason string) bool { return reason == undo.Acknowledged })
	}
	return s, err
}

func (u *undoing) check() error {
	kind, object := u.name.Kind(), u.name.Object()
	err := checkKept(u.access, auth.Read, kind, object)
	if kind == undo.KindExchange { // see cluster.Access.DelayStore
		err = cmp.Or(err, checkKept(u.access, auth.Configure, kind, object))
	}
	if u.elsewhere { // to write to a queue's name allows only its own messages
		return cmp.Or(err, u.access.CheckQueue(auth.Write, u.to), u.access.CheckPublish(""))
	}
	return cmp.Or(err, checkKept(u.access, auth.Write, kind, object))
}

func (u *undoing) tell(waiting uint64) error {
	u.totals.Waiting = waiting
	return u.out.Send(proto.CloneOf(&u.totals))
}

func (u *undoing) warn(format string, args ...any) {
	if warning := text(fmt.Sprintf(format, args...)); !slices.Contains(u.totals.Warnings, warning) {
		u.totals.Warnings = append(u.totals.Warnings, warning)
	}
}

// streamIsBack reports whether the call repeats the finished restore of a stream.
func (u *undoing) streamIsBack() bool {
	s := u.access.State()
	q := s.Queue(u.name.VHost.Name, u.name.Object())
	return q != nil && u.namesLiveStream() && !u.elsewhere && !u.name.Known(s) && u.access.StreamTarget(q).HasRestored()
}

func (u *undoing) run(ctx context.Context) error {
	if u.streamIsBack() {
		return nil
	}
	was, err := u.revive(ctx)
	if err != nil {
		return err
	}
	// Publishers miss the bindings, so these come first. But new messages would take the offsets of a stream.
	rebind := sync.OnceValue(func() bool { return was != nil && u.rebind(was) })
	q, err := u.target()
	if kind := u.name.Kind(); kind == undo.KindQueue || (kind == undo.KindExchange && err == nil) {
		rebind()
	}
	if err != nil {
		return err
	}
	err = u.fill(ctx, q)
	complete := rebind()
	if err != nil || u.dryRun {
		return err
	}
	if intact := u.checkTarget(q, was != nil); !intact || !complete {
		return nil // a repetition needs the definition
	}
	return u.broker.Undo().Bins().ForgetDefinitions(ctx, u.name)
}

// checkTarget looks at the queue that has got the messages, and reports whether all is well. Its counts
// prove nothing beyond its confirms, because its consumers and timers run.
func (u *undoing) checkTarget(q *meta.Queue, revived bool) (intact bool) {
	s, o := u.access.State(), check.Object{Kind: u.name.Kind(), VHost: q.VHost, Name: u.to}
	if s.Deleted(q.ID) {
		u.report.Failf("%v was deleted during the restore", o)
		return false
	}
	if u.name.Kind() != undo.KindQueue {
		return true
	}
	var letters check.Report
	letters.DeadLetters(s, o, u.broker.SettingsOf(q))
	found := letters.Proto()
	if revived {
		u.report.Add(found)
	}
	for _, flaw := range found.Failures { // a queue that was there all along has had it before
		u.warn("%s", flaw)
	}
	return !revived || len(found.Failures) == 0
}

// fill gives the selected messages to the result of target.
func (u *undoing) fill(ctx context.Context, q *meta.Queue) error {
	return u.onceStored(ctx, func() error {
		switch {
		case u.name.Kind() == undo.KindStream:
			return u.fillStream(ctx, q)
		case u.toExchange():
			return u.fillExchange(ctx, q)
		}
		return u.deliver(ctx, func(reason string, list []block.Record) ([]bool, error) { return u.putBack(ctx, q, reason, list) })
	})
}

// onceStored calls restore when the bins have all that they can get, and warns of their gaps.
func (u *undoing) onceStored(ctx context.Context, restore func() error) error {
	gaps, incomplete := u.awaitBins(ctx, u.access, u.name, u.tell)
	if incomplete != nil && !errors.Is(incomplete, errNotHandedOver) {
		return incomplete
	}
	for _, g := range gaps {
		if !g.GetLast().AsTime().Before(u.Since) {
			u.warn("%d messages of this %s cannot be brought back: %s", g.GetMessages(), u.name.Kind(), g.GetCause())
		}
	}
	return cmp.Or(restore(), incomplete)
}

// deliver passes the selected messages to put while the caller has the rights, and reports the progress.
func (u *undoing) deliver(ctx context.Context, put undo.Deliver) error {
	restore := u.broker.Undo().Bins().Restore
	if u.dryRun {
		restore = u.broker.Undo().Bins().Preview
	}
	return restore(ctx, u.name, u.Selection, func(reason string, list []block.Record) ([]bool, error) {
		if err := u.check(); err != nil {
			return nil, err
		}
		confirmed, err := put(reason, list)
		for _, ok := range confirmed {
			if ok {
				u.totals.Restored++
			}
		}
		return confirmed, cmp.Or(err, u.tell(0))
	})
}

func (u *undoing) toExchange() bool { return u.name.Kind() == undo.KindExchange && !u.elsewhere }

// fillExchange gives delayed messages back to the store of their exchange.
func (u *undoing) fillExchange(ctx context.Context, store *meta.Queue) error {
	unroutable := 0
	err := u.deliver(ctx, func(_ string, list []block.Record) ([]bool, error) {
		if u.dryRun {
			u.warn("a dry run cannot tell whether a binding will match each message; any other would stay kept")
			u.totals.Restored += uint64(len(list))
			return nil, nil
		}
		confirmed, n, err := u.access.PutBackDelayed(store, list)
		unroutable += n
		return confirmed, err
	})
	if err != nil || unroutable == 0 {
		return err
	}
	return status.Errorf(codes.FailedPrecondition,
		"%d messages stay kept, because no binding of exchange '%s' matches them: bind a queue and restore again, or restore to a queue",
		unroutable, text(u.to))
}

func (u *undoing) fillStream(ctx context.Context, q *meta.Queue) error {
	r := undo.StreamRestore{DryRun: u.dryRun, Progress: func(messages uint64) error {
		u.totals.Restored += messages
		if err := u.check(); err != nil {
			return err
		}
		return u.tell(0)
	}}
	if q != nil {
		r.To = u.access.StreamTarget(q)
	}
	err := u.broker.Undo().Bins().RestoreStreams(ctx, u.name, u.Selection, &r)
	if r.Shifted {
		u.warn("stream '%s' has had other messages, so the restored ones follow with new offsets, and the stored offsets are left out", u.to)
	}
	if r.Trimmed {
		u.warn("the retention of stream '%s' may remove the oldest at once, so all stay kept too: to read those, restore to a stream without limits", u.to)
	}
	return err
}

// hasConditions reports whether f leaves out any message.
func hasConditions(f *adminv1.MessageFilter) bool {
	return len(f.GetHeaders()) > 0 || cmp.Or(f.GetRoutingKeyRegex(), f.GetBodyContains(), f.GetMessageId(), f.GetCorrelationId()) != ""
}

// putBack is the undo.Deliver of the call. The bins forget what it confirms, so no timer of q may
// destroy that.
func (u *undoing) putBack(ctx context.Context, q *meta.Queue, reason string, list []block.Record) (confirmed []bool, err error) {
	var least time.Duration
	if q != nil && len(list) > 0 {
		if least, err = u.disarm(ctx, q, reason, list); err != nil {
			return nil, err
		}
	}
	if u.dryRun {
		u.totals.Restored += uint64(len(list))
		return nil, nil
	}
	return u.access.PutBack(q, list, least)
}

const (
	// soon is the least expiration that leaves consumers enough time for a restored message.
	soon = time.Hour
	// never is above all expirations.
	never time.Duration = math.MaxInt64
)

// disarm makes sure that list outlives the timers of q. It returns the least expiration property that
// may take effect.
func (u *undoing) disarm(ctx context.Context, q *meta.Queue, reason string, list []block.Record) (least time.Duration, _ error) {
	set := u.broker.SettingsOf(q)
	shortest, timed := shortestExpiration(list)
	brief := shortest < soon.Milliseconds()
	expire := set.Undo || set.DeadLetters // a queue that delays by expiry must pass them on
	switch {
	case timed && !expire:
		least = never
		u.warn("some messages have an expiration, which does not apply this time: queue '%s' has no undo, and would destroy them", u.to)
	case brief && reason == undo.Expired && !set.DeadLetters:
		least = soon
		u.warn("some messages have an expiration of less than an hour, which does not apply this time, because they have expired before")
	case brief:
		u.warn("some messages expire again within an hour, by their own expiration")
	}
	// A dead-letter exchange is no protection, because it may lead nowhere.
	timers := (timed && expire) || set.MessageTTL >= 0 || set.Expires >= 0
	guarded := u.access.State().UndoGuard(q) != nil // its undo may be about to end
	switch {
	case !timers || u.protected || (set.Undo && !guarded):
		return least, nil
	case !cluster.MayKeep(q) || (!set.Undo && set.UndoAge != ""):
		return 0, status.Errorf(codes.FailedPrecondition,
			"they could expire in queue '%s', or with it, and undo is off for that queue: restore to another one", text(u.to))
	}
	age := u.name.Age(u.access.State())
	u.warn("queue '%s' has undo for the next %v, so that they are kept again if they expire", u.to, age)
	u.protected = true
	if u.dryRun {
		return least, nil
	}
	return least, u.broker.Undo().Guards().Protect(ctx, q, age)
}

// shortestExpiration returns the least expiration property in list, in milliseconds, if there is one.
func shortestExpiration(list []block.Record) (shortest int64, found bool) {
	const arrival = 1 // a deadline of 0 means none
	shortest = math.MaxInt64
	for _, r := range list {
		if republish.Renew(&r, arrival) == nil && r.Deadline != 0 {
			shortest, found = min(shortest, r.Deadline-arrival), true
		}
	}
	return shortest, found
}

// revive declares a deleted object again, unless a client has done so. It returns what the object
// was, or nil if no bindings are to be restored.
func (u *undoing) revive(ctx context.Context) (*meta.Shelved, error) {
	s, since := u.access.State(), u.Since
	missing := s.Queue(u.name.VHost.Name, u.to) == nil
	if u.toExchange() {
		missing = s.Exchange(u.name.VHost.Name, u.to) == nil
	}
	if u.elsewhere || (!missing && !slices.Contains(u.Reasons, undo.Deleted)) {
		return nil, nil
	} else if missing {
		since = time.Time{}
	}
	shelf, err := u.broker.Undo().Bins().Definition(ctx, u.name, since)
	if shelf == nil || u.dryRun {
		u.totals.Declared = missing && shelf != nil
		return nil, err
	}
	if missing {
		if err := u.access.Revive(shelf); err != nil {
			return nil, err
		}
		u.totals.Declared = true
	}
	return shelf.Shelved, nil
}

// rebind restores bindings. complete says that the definition is not needed any more.
func (u *undoing) rebind(was *meta.Shelved) (complete bool) {
	var failed []string
	u.totals.Bindings, failed = u.access.Rebind(was)
	for _, why := range failed {
		u.report.Failf("%s", why)
	}
	return len(failed) == 0
}

// target returns the queue that gets the messages, unless it would destroy them. It is nil if a dry
// run has not declared it.
func (u *undoing) target() (*meta.Queue, error) {
	if u.dryRun && u.totals.Declared {
		return nil, nil
	}
	if u.toExchange() {
		return u.access.DelayStore(u.to, true)
	}
	q, err := findQueue(u.broker, u.name.VHost.Name, u.to)
	switch {
	case err != nil:
		return nil, err
	case u.name.Kind() == undo.KindStream && !q.IsStream():
		return nil, status.Errorf(codes.FailedPrecondition, "'%s' is no stream: declare a stream with another name, and restore to that", text(u.to))
	case u.name.Kind() == undo.KindStream:
		return q, nil
	case q.IsStream() && u.namesLiveStream() && !u.name.Known(u.access.State()):
		return nil, status.Error(codes.FailedPrecondition, u.onlyDeletedStreams())
	case q.Exclusive || q.IsStream():
		return nil, status.Errorf(codes.FailedPrecondition, "'%s' is exclusive or a stream: restore to another queue", text(u.to))
	}
	set := u.broker.SettingsOf(q)
	if set.Expires > 0 {
		u.warn("queue '%s' is deleted again when it is unused for %d ms", u.to, set.Expires)
	}
	if set.MessageTTL >= 0 && (set.Undo || set.DeadLetters) {
		u.warn("queue '%s' has a message TTL of %d ms, after which they expire again", u.to, set.MessageTTL)
	} else if set.MessageTTL >= 0 {
		return nil, status.Errorf(codes.FailedPrecondition, "queue '%s' would destroy them after its message TTL of %d ms: remove that, or set undo for it",
			text(u.to), set.MessageTTL)
	}
	return q, nil
}
