package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/undo"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// undoing is one call of RestoreKept.
type undoing struct {
	*undoService
	undo.Selection
	access *cluster.Access
	name   undo.Name
	to     string
	dryRun bool
	out    grpc.ServerStreamingServer[adminv1.RestoreKeptResponse]
	totals adminv1.RestoreKeptResponse

	protected bool // this call has given the target undo
}

// RestoreKept runs on the node that is asked, which knows the caller's rights.
func (svc *undoService) RestoreKept(r *adminv1.RestoreKeptRequest, out grpc.ServerStreamingServer[adminv1.RestoreKeptResponse]) (err error) {
	u := &undoing{undoService: svc, to: cmp.Or(r.GetTo(), r.GetName()), dryRun: r.GetDryRun(), out: out}
	if u.Selection, err = selectionOf(r); err != nil {
		return err
	}
	if u.access, u.name, err = svc.open(out.Context(), r.GetVhost(), r.GetName()); err != nil {
		return err
	}
	if err := u.check(); err != nil {
		return toStatus(err)
	}
	if err = u.run(out.Context()); errors.Is(err, undo.ErrBusy) {
		return status.Error(codes.Aborted, err.Error())
	} else if errors.Is(err, undo.ErrOvertaken) {
		err = status.Error(codes.FailedPrecondition, err.Error())
	}
	return recordsStatus(cmp.Or(err, u.tell(0))) // tells the counts after a failure too
}

func selectionOf(r *adminv1.RestoreKeptRequest) (undo.Selection, error) {
	f, err := newMessageFilter(r.GetFilter())
	s := undo.Selection{Reasons: r.GetReasons(), Since: timeOrZero(r.GetSince()), Until: timeOrZero(r.GetUntil()),
		Match: func(m *block.Record) bool { return f.match(m.RoutingKey, m.Properties, m.Body) }}
	for i, reason := range s.Reasons {
		if s.Reasons[i] = losses.KeptAs(reason); !slices.Contains(undo.Reasons, s.Reasons[i]) {
			err = violation("reasons", "got %q, want some of %s", reason, strings.Join(undo.Reasons, ", "))
		}
	}
	if len(s.Reasons) == 0 {
		s.Reasons = slices.DeleteFunc(slices.Clone(undo.Reasons), func(reason string) bool { return reason == undo.Acknowledged })
	}
	if r.GetName() == "" {
		err = violation("name", "want the name of a queue")
	}
	return s, err
}

func (u *undoing) check() error {
	return cmp.Or(u.access.CheckRead(u.name.Queue), u.access.CheckQueue(auth.Write, u.to))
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

func (u *undoing) run(ctx context.Context) error {
	revived, err := u.revive(ctx) // first, because publishers miss the bindings
	if err != nil {
		return err
	}
	q, err := u.target()
	if err != nil {
		return err
	}
	gaps, incomplete := u.awaitBins(ctx, u.access, u.name, u.tell)
	if incomplete != nil && !errors.Is(incomplete, errNotHandedOver) {
		return incomplete
	}
	for _, g := range gaps {
		if !g.GetLast().AsTime().Before(u.Since) {
			u.warn("%d messages of this queue cannot be brought back: %s", g.GetMessages(), g.GetCause())
		}
	}
	restore := u.broker.Undo().Bins().Restore
	if u.dryRun {
		restore = u.broker.Undo().Bins().Preview
	}
	err = restore(ctx, u.name, u.Selection, func(list []block.Record) (confirmed []bool, err error) {
		confirmed, err = u.putBack(ctx, q, list)
		for _, ok := range confirmed {
			if ok {
				u.totals.Restored++
			}
		}
		return confirmed, cmp.Or(err, u.tell(0))
	})
	if err = cmp.Or(err, incomplete); err == nil && revived && !u.access.State().Deleted(q.ID) {
		err = u.broker.Undo().Bins().ForgetDefinitions(ctx, u.name)
	}
	return err
}

// putBack is the undo.Deliver of the call. The bins forget what it confirms, so no timer of q may
// destroy that.
func (u *undoing) putBack(ctx context.Context, q *meta.Queue, list []block.Record) (confirmed []bool, err error) {
	if err := u.check(); err != nil {
		return nil, err
	}
	var expire bool
	if q != nil && len(list) > 0 {
		if expire, err = u.disarm(ctx, q, list); err != nil {
			return nil, err
		}
	}
	if u.dryRun {
		u.totals.Restored += uint64(len(list))
		return nil, nil
	}
	return u.access.PutBack(q, list, expire)
}

// soon is the longest expiration of which a restore warns, if the message is then kept again.
const soon = time.Hour

// disarm makes sure that list outlives the timers of q. It reports whether the messages may expire by
// their own property.
func (u *undoing) disarm(ctx context.Context, q *meta.Queue, list []block.Record) (expire bool, _ error) {
	set := u.broker.SettingsOf(q)
	shortest, timed := shortestExpiration(list)
	expire = set.Undo || set.DeadLetters // a queue that delays by expiry must pass them on
	switch {
	case timed && !expire:
		u.warn("some messages have an expiration, which does not apply this time: queue '%s' has no undo, and would destroy them", u.to)
	case timed && shortest <= soon.Milliseconds():
		u.warn("some messages expire again within an hour, by their own expiration")
	}
	// A dead-letter exchange is no protection, because it may lead nowhere.
	timers := (timed && expire) || set.MessageTTL >= 0 || set.Expires >= 0
	guarded := u.access.State().UndoGuard(q) != nil // its undo may be about to end
	switch {
	case !timers || u.protected || (set.Undo && !guarded):
		return expire, nil
	case !cluster.MayKeep(q) || (!set.Undo && set.UndoAge != ""):
		return false, status.Errorf(codes.FailedPrecondition,
			"they could expire in queue '%s', or with it, and undo is off for that queue: restore to another one", text(u.to))
	}
	age := u.name.Age(u.access.State())
	u.warn("queue '%s' has undo for the next %v, so that they are kept again if they expire", u.to, age)
	u.protected = true
	if u.dryRun {
		return expire, nil
	}
	return expire, u.broker.Undo().Guards().Protect(ctx, q, age)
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

// revive brings back a deleted queue, or its bindings if a client has declared it again. complete
// says that its definition is not needed any more.
func (u *undoing) revive(ctx context.Context) (complete bool, _ error) {
	since, missing := u.Since, u.access.State().Queue(u.name.VHost.Name, u.to) == nil
	if u.to != u.name.Queue || !missing && !slices.Contains(u.Reasons, undo.Deleted) {
		return false, nil
	} else if missing {
		since = time.Time{}
	}
	shelf, err := u.broker.Undo().Bins().Definition(ctx, u.name, since)
	if shelf == nil || u.dryRun {
		u.totals.Declared = missing && shelf != nil
		return false, err
	}
	var failed []string
	u.totals.Declared, u.totals.Bindings, failed, err = u.access.Revive(shelf)
	for _, why := range failed {
		u.warn("%s", why)
	}
	return len(failed) == 0, err
}

// target returns the queue that gets the messages, unless it would destroy them. It is nil if a dry
// run has not declared it.
func (u *undoing) target() (*meta.Queue, error) {
	q, err := findQueue(u.broker, u.name.VHost.Name, u.to)
	switch {
	case err != nil && u.dryRun && u.totals.Declared:
		return nil, nil
	case err != nil:
		return nil, err
	case q.Exclusive || q.IsStream():
		return nil, status.Errorf(codes.FailedPrecondition, "'%s' is exclusive or a stream: restore to another queue", text(u.to))
	}
	if u.to != u.name.Queue { // to write to a queue's name allows only its own messages
		if err := u.access.CheckPublish(""); err != nil {
			return nil, err
		}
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
