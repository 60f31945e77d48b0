package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/offer"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// offerTime bounds the search for the restores of one listing.
	offerTime = 4 * time.Second
	// storeTime is how long after a loss a listing waits for undo to store its messages.
	storeTime = 2 * time.Second
)

// neverKept says why there is no restore, for the reasons of losses that losses.KeptAs lacks.
var neverKept = map[string]string{
	losses.PublishFailed:             "undo keeps no messages that the broker has not accepted, so publish them again",
	losses.NodeRemoved:               "only a backup, a standby or the data directory of that node can have them",
	losses.Erased:                    "undo keeps neither trimmed nor retained messages, so only a backup can have them",
	losses.LeftOut:                   "undo keeps nothing that a migration or a switchover leaves out",
	losses.Returned:                  "their publisher has got them back",
	losses.Unreachable:               "undo keeps no messages that were lost between nodes",
	queue.ExitRefused.String():       "undo keeps no messages that a queue has refused",
	queue.ExitRestart.String():       "transient messages are not stored",
	queue.ExitDamaged.String():       "only a backup can have damaged messages",
	queue.ExitLetterRefused.String(): "undo keeps refused dead letters with the queue in which they died",
}

func listKept(clusterID string) shell.Command {
	return shell.Offer(clusterID, "undo list").Switch("all-vhosts")
}

func offerOf(clusterID string, r *adminv1.RestoreKeptRequest, messages uint64) *adminv1.RestoreOffer {
	return &adminv1.RestoreOffer{Request: r, Messages: messages, Command: offer.Restore(clusterID, r).String()}
}

// repair is the restore of a loss, or why there is none.
type repair struct {
	restore *adminv1.RestoreOffer
	note    string
}

// shownLoss is a result of losses.Sum, and its row in a listing.
type shownLoss struct {
	sum *losses.Entry
	row *adminv1.LostMessages
}

// offerRestores completes the rows of list. entries are all that were summed up.
func (svc *undoService) offerRestores(ctx context.Context, list []shownLoss, entries []*losses.Entry) {
	var open []*adminv1.LostMessages
	var sought []*losses.Entry
	for _, l := range list {
		l.row.RestoreNote = svc.ruledOut(ctx, l.sum)
		if l.row.RestoreNote == "" {
			l.row.RestoreNote = "it is unknown what undo keeps, because its nodes have not answered"
			l.row.MissingKey = svc.missingKey(l.sum)
			open, sought = append(open, l.row), append(sought, l.sum)
		}
	}
	if len(open) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, offerTime)
	defer cancel()
	repairs := make(chan *repair, len(open))
	go func() { // a call to a stream without a leader outlasts ctx
		pending := svc.awaitStored(ctx, sought)
		finder := svc.broker.Undo().Bins().NewFinder(entries)
		for _, loss := range sought {
			if found, err := finder.Find(ctx, loss); err != nil {
				repairs <- nil
			} else {
				repairs <- svc.repairOf(loss, found, pending)
			}
		}
	}()
	for _, row := range open {
		select {
		case r := <-repairs:
			if r != nil {
				row.Restore, row.RestoreNote = r.restore, r.note
			}
		case <-ctx.Done():
			return
		}
	}
}

// ruledOut says why a loss has no restore whatever undo keeps, or returns "".
func (svc *undoService) ruledOut(ctx context.Context, e *losses.Entry) string {
	switch {
	case e.Status == losses.Restored:
		return "undo has brought them back"
	case e.VHost.Name == "":
		return "undo keeps nothing of a deleted virtual host, so only a backup can have them"
	case e.Reason == queue.ExitLetterRefused.String():
		return fmt.Sprintf("%s: see %s", neverKept[e.Reason], listKept(svc.broker.ClusterID()))
	case neverKept[e.Reason] != "":
		return neverKept[e.Reason]
	case e.Cause == losses.LateReply:
		return "undo keeps no replies for which nobody waits"
	case e.Name == losses.Temporaries:
		return notForTemporaries
	case ofMQTT(e):
		return "undo keeps nothing of MQTT sessions and shared subscriptions"
	case e.Name == losses.Others:
		return fmt.Sprintf("they are of many queues: see %s", listKept(svc.broker.ClusterID()))
	case e.Lifetime != "":
		return "undo keeps nothing of " + e.Lifetime + " queues"
	case e.Kind == losses.Exchange && e.Reason != undo.Deleted && e.Reason != undo.Unroutable:
		return "undo keeps delayed messages only when their exchange is deleted"
	case !svc.mayRead(ctx, e.VHost.Name, e.Kind, e.Name):
		return "you lack the read permission for this " + e.Kind
	}
	return ""
}

// missingKey returns LostMessages.missing_key for a loss that ruledOut has passed.
func (svc *undoService) missingKey(e *losses.Entry) string {
	key, age := policy.KeyUndo, svc.broker.DefaultUndoAge(e.VHost.Name)
	q := svc.broker.State().Queue(e.VHost.Name, e.Name)
	switch {
	case e.Reason == losses.Unroutable:
		key, age = policy.KeyUnroutable, svc.broker.UnroutableAge(e.VHost.Name, e.Name)
	case e.Kind == losses.Queue && q != nil:
		age = cluster.UndoAge(svc.broker.SettingsOf(q))
	case undo.NameOfLoss(e.Source).HasDeletion(svc.broker.State()): // a policy has covered it
		return ""
	}
	if age > 0 {
		return ""
	}
	return key
}

// ofMQTT goes by the name, so that the answer is the same whether or not the queue exists now.
func ofMQTT(e *losses.Entry) bool {
	role := (&meta.Queue{Name: e.Name}).Role()
	return undo.NameOfLoss(e.Source).Kind() == undo.KindQueue && (role == meta.RoleSession || role == meta.RoleShared)
}

const notForTemporaries = "undo keeps nothing of exclusive, auto-delete and server-named queues"

// backlogOfBins is what the bins had yet to store at one time. It is taken before they are searched,
// so that no message is missed in both places.
type backlogOfBins struct {
	*adminv1.ListKeptResponse
	state *meta.State // for the shelves
}

// awaitStored gives the bins a moment to store the latest of the losses. It returns what still waits
// of that time, and the gaps.
func (svc *undoService) awaitStored(ctx context.Context, list []*losses.Entry) backlogOfBins {
	in, began := keptScope{vhost: list[0].VHost.Name}, time.Now()
	if slices.ContainsFunc(list, func(e *losses.Entry) bool { return e.VHost.Name != in.vhost }) {
		in.vhost = ""
	}
	for backoff := (tasks.Backoff{Last: 250 * time.Millisecond}); ; {
		asking, cancel := context.WithTimeout(ctx, PeerTimeout/2)
		pending := backlogOfBins{svc.waiting(asking, in, time.Since(began), false), svc.broker.State()}
		cancel()
		awaited := func(e *losses.Entry) bool { return time.Since(e.Last) < storeTime && pending.has(e) }
		if time.Since(began) >= storeTime || !slices.ContainsFunc(list, awaited) || !backoff.Wait(ctx) {
			return pending
		}
	}
}

// has reports whether messages of the same kind as a loss are on their way to the bins.
func (b backlogOfBins) has(e *losses.Entry) bool {
	n, reasons := undo.NameOfLoss(e.Source), losses.KeptAs(e.Reason)
	if slices.Contains(reasons, undo.Deleted) {
		return len(n.Shelves(b.state)) > 0
	}
	return slices.ContainsFunc(rowsOf(n, b.Kept), func(k *adminv1.Kept) bool { return slices.Contains(reasons, k.Reason) })
}

// repairOf compares a loss with what the bins have of it.
func (svc *undoService) repairOf(e *losses.Entry, found undo.Found, pending backlogOfBins) *repair {
	missing := e.Messages - e.Credited
	r := &adminv1.RestoreKeptRequest{Vhost: text(e.VHost.Name), Kind: undo.NameOfLoss(e.Source).Kind(), Name: text(e.Name),
		Reasons: found.Reasons, Since: timestamppb.New(found.Since), Until: timestamppb.New(found.Until)}
	if e.Reason == losses.Unroutable { // more arrive until the operator has corrected the binding
		r.Until = nil
	}
	var note string
	switch {
	case found.Messages < missing && found.Latest && pending.has(e):
		r.Reasons, r.Until, found.Messages = losses.KeptAs(e.Reason), nil, missing
		note = "undo is still storing them, so the number is not certain, and this restore includes later losses of the same reason"
	case found.Messages == 0:
		return &repair{note: svc.whyNotKept(e, pending)}
	case found.Messages < missing:
		note = fmt.Sprintf("%d more are not kept: %s", missing-found.Messages, svc.whyNotKept(e, pending))
	case found.Messages > missing:
		note = fmt.Sprintf("this includes %d more that left in the same way at about the same time", found.Messages-missing)
	case e.Credited > 0:
		note = fmt.Sprintf("undo has already brought back the other %d", e.Credited)
	}
	return &repair{offerOf(svc.broker.ClusterID(), r, found.Messages), note}
}

// whyNotKept explains why the bins lack messages of a loss. Nothing records the settings of that time.
func (svc *undoService) whyNotKept(e *losses.Entry, pending backlogOfBins) string {
	s, n := svc.broker.State(), undo.NameOfLoss(e.Source)
	for _, g := range rowsOf(n, pending.Gaps) {
		if !g.GetLast().AsTime().Before(e.First) {
			return "undo has given them up, because " + g.GetCause()
		}
	}
	if pending.has(e) {
		return fmt.Sprintf("undo has yet to store some messages of this %s: see %s", e.Kind, listKept(svc.broker.ClusterID()))
	}
	if e.Reason == losses.Unroutable {
		return svc.whyNoUnroutable(e)
	}
	q := s.Queue(e.VHost.Name, n.Queue)
	if q == nil || q.IsStream() {
		return "undo was off or did not apply at that time, or they were erased by --forever, by undo erase or for their age"
	}
	switch age := cluster.UndoAge(svc.broker.SettingsOf(q)); {
	case !cluster.MayKeep(q):
		return notForTemporaries
	case age == 0:
		return "undo is off for this queue"
	case time.Since(e.First) > age:
		return fmt.Sprintf("undo keeps the messages of this queue for only %v", age)
	case slices.Contains(pending.UnreachableNodes, svc.broker.Cluster().NodeName(svc.broker.Leaders().LeaderOf(q))):
		return "the node of the queue does not answer, and may still have them"
	}
	return "undo was off at that time, or they were erased by --forever or by undo erase"
}
