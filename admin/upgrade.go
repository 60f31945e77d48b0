package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/admin/standby"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maxEffects bounds the effects that a plan lists. It counts all.
const maxEffects = 5000

// upgradeService implements adminv1.UpgradeServiceServer.
type upgradeService struct {
	adminv1.UnsafeUpgradeServiceServer
	broker *cluster.Broker
	queues *queueService
	links  *linkService

	previews *previewService
	pair     *standby.Service
}

func upgradeStatus(s *meta.State) *adminv1.UpgradeStatus {
	out := &adminv1.UpgradeStatus{Behaviour: s.Behaviour().String(), Newest: meta.NewestRelease.String(), Held: s.Held()}
	if r := s.OldestReader(); r < meta.NewestRelease {
		out.WayBack = r.String()
	}
	out.ClosedBy = text(s.ClosedBy())
	out.LacksEarlyChanges = s.Behaviour() < meta.Release05 && !s.Ran05()
	for n := range s.Nodes() {
		if n.CommandVersion != 0 && n.CommandVersion < meta.CommandVersion {
			out.OlderNodes = append(out.OlderNodes, text(n.DisplayName))
		}
	}
	slices.Sort(out.OlderNodes)
	return out
}

func (svc *upgradeService) PlanUpgrade(ctx context.Context, _ *adminv1.PlanUpgradeRequest) (*adminv1.PlanUpgradeResponse, error) {
	survey := svc.broker.SurveyUpgrade()
	survey.Orphans = link.Orphans(ctx, svc.broker)
	shovels := sync.OnceValue(func() map[string]*adminv1.Link { return svc.shovels(ctx) })
	survey.ShovelBacklog = func(p *meta.Parameter) (uint64, bool) {
		return svc.shovelBacklog(ctx, p, shovels()[keyOf(p.VHost, p.Name)])
	}
	out := &adminv1.PlanUpgradeResponse{Status: upgradeStatus(survey.State)}
	for c, row := range upgrade.All() {
		if svc.broker.Adopted(c) {
			continue
		}
		out.Changes = append(out.Changes, &adminv1.UpgradeChange{Name: row.Name, Release: row.Release.String(), Summary: row.Summary,
			Setting: row.Setting, NewFormat: row.Format != 0})
		for _, e := range survey.Effects(c) {
			out.Effects = append(out.Effects, &adminv1.UpgradeEffect{Change: row.Name, Vhost: text(e.VHost), Kind: e.Kind, Name: text(e.Name),
				Effect: text(e.Text), Discards: e.Discards, Uncounted: e.Uncounted})
		}
	}
	if err := svc.countDiscards(ctx, survey, out); err != nil {
		return nil, toStatus(err)
	}
	slices.SortStableFunc(out.Effects, func(a, b *adminv1.UpgradeEffect) int { return cmp.Compare(risk(b), risk(a)) })
	out.TotalEffects, out.Effects = uint64(len(out.Effects)), out.Effects[:min(len(out.Effects), maxEffects)]
	return out, toStatus(ctx.Err())
}

func risk(e *adminv1.UpgradeEffect) uint64 {
	if e.GetUncounted() {
		return ^uint64(0)
	}
	return e.GetDiscards()
}

// countDiscards adds what the new rules for policies discard, and sums up. All changes come at once,
// so a queue's figure goes to the first effect that names it.
func (svc *upgradeService) countDiscards(ctx context.Context, survey *upgrade.Survey, plan *adminv1.PlanUpgradeResponse) error {
	first := map[string]*adminv1.UpgradeEffect{}
	for _, e := range slices.Backward(plan.Effects) {
		if e.Kind == "queue" {
			first[keyOf(e.Vhost, e.Name)] = e
		}
	}
	now := svc.previews.cluster()
	for v := range survey.State.VHosts() {
		if survey.Policies == survey.NewPolicies {
			break
		}
		losses, err := now.Losses(ctx, &preview.Change{VHost: v.Name, Rules: &survey.NewPolicies})
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(losses)) {
			loss, e := losses[name], first[keyOf(text(v.Name), text(name))]
			if e == nil { // only the target of its dead letters changes
				e = &adminv1.UpgradeEffect{Vhost: text(v.Name), Kind: "queue", Name: text(name), Effect: text(loss.Text)}
				plan.Effects = append(plan.Effects, e)
			}
			e.Discards += loss.Discarded
			e.Uncounted = e.Uncounted || loss.Uncounted
		}
	}
	for _, e := range plan.Effects {
		plan.Discards += e.Discards
		if e.Uncounted {
			plan.Uncounted++
		}
	}
	return nil
}

// backlog counts the messages of a queue. ok is false if it is down or missing.
func (svc *upgradeService) backlog(ctx context.Context, vhost, name string) (messages uint64, ok bool) {
	r, _ := svc.queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: vhost, Name: name}) // then there is no state
	q := r.GetQueue()
	messages = q.GetMessagesReady() + q.GetMessagesUnacknowledged() + q.GetMessagesDelayed()
	return messages, q.GetState() == adminv1.QueueState_QUEUE_STATE_RUNNING
}

// shovels returns the shovels by keyOf their vhost and name. One that is missing stays uncounted.
func (svc *upgradeService) shovels(ctx context.Context) map[string]*adminv1.Link {
	all := map[string]*adminv1.Link{}
	for request := (&adminv1.ListLinksRequest{Kind: adminv1.LinkKind_LINK_KIND_SHOVEL, PageSize: 10_000}); ; {
		page, _ := svc.links.ListLinks(ctx, request)
		for _, l := range page.GetLinks() {
			if !slices.Contains(page.GetUnreachableNodes(), l.GetNode()) {
				all[keyOf(l.GetVhost(), l.GetName())] = l
			}
		}
		if request.PageToken = page.GetNextPageToken(); request.PageToken == "" {
			return all
		}
	}
}

// shovelBacklog implements upgrade.Survey.ShovelBacklog. A link's own figure is some seconds old, and
// missing while it fails, so it also counts the shovel's queue if that may be in this cluster.
func (svc *upgradeService) shovelBacklog(ctx context.Context, p *meta.Parameter, l *adminv1.Link) (uint64, bool) {
	var keys struct {
		Queue string `json:"src-exchange-queue"`
	}
	if json.Unmarshal(p.Value, &keys) != nil || keys.Queue == "" { // its queue ends with its connection
		return l.GetBacklog(), l != nil
	}
	messages, here := svc.backlog(ctx, p.VHost, keys.Queue)
	return max(messages, l.GetBacklog()), here || l.GetState() == adminv1.LinkState_LINK_STATE_RUNNING
}

func (svc *upgradeService) FinishUpgrade(ctx context.Context, r *adminv1.FinishUpgradeRequest) (*adminv1.FinishUpgradeResponse, error) {
	svc.pair.Changing.Add(1) // a switchover waits, so that its last round copies the new behaviour
	defer svc.pair.Changing.Add(-1)
	plan, err := svc.PlanUpgrade(ctx, nil)
	switch {
	case err != nil:
		return nil, err
	case len(plan.Status.OlderNodes) > 0:
		return nil, notHere("the nodes %q run an earlier release: upgrade or remove them first", plan.Status.OlderNodes)
	case svc.broker.State().Pairing().Role == meta.Standby && plan.Status.Behaviour != plan.Status.Newest:
		return nil, notHere("a standby has the behaviour of its primary: run %s there",
			shell.Offer(standby.PartnerID(svc.broker.State()), "upgrade finish"))
	case svc.broker.State().Pairing().Role == meta.Yielding && plan.Status.Behaviour != plan.Status.Newest:
		return nil, notHere("%s: finish the upgrade afterwards, on the primary", meta.SwitchingOver)
	case r.GetForce():
	case svc.pair.StandbyIsOlder(ctx):
		return nil, notHere("the standby runs an earlier release, and could not follow any more: upgrade it first, or add --force")
	case plan.Discards > 0:
		return nil, notHere("finishing would discard up to %d messages: see %s, or add --force", plan.Discards,
			shell.Offer(svc.broker.ClusterID(), "upgrade plan"))
	case plan.Uncounted > 0:
		return nil, notHere("finishing may discard messages that cannot be counted now: see %s, or add --force",
			shell.Offer(svc.broker.ClusterID(), "upgrade plan"))
	}
	ctx = actor(ctx)
	if err := link.DisableOrphans(ctx, svc.broker); err != nil {
		return nil, toStatus(err)
	}
	if plan.Status.Held {
		err = svc.broker.Admin().HoldUpgrade(ctx, false)
	}
	if err == nil {
		err = svc.broker.Admin().SetBehaviour(ctx, meta.NewestRelease, "upgrade finish")
	}
	if err != nil && plan.Status.Held && svc.broker.Admin().HoldUpgrade(context.WithoutCancel(ctx), true) != nil {
		err = fmt.Errorf("%w; the hold may have ended", err)
	}
	return &adminv1.FinishUpgradeResponse{Status: upgradeStatus(svc.broker.State())}, toStatus(err)
}

func (svc *upgradeService) HoldUpgrade(ctx context.Context, r *adminv1.HoldUpgradeRequest) (*adminv1.HoldUpgradeResponse, error) {
	if s := upgradeStatus(svc.broker.State()); s.WayBack == "" && !r.GetOff() {
		return nil, notHere("there is no way back to hold open: it was closed by %s", s.ClosedBy)
	}
	err := svc.broker.Admin().HoldUpgrade(actor(ctx), !r.GetOff())
	return &adminv1.HoldUpgradeResponse{Status: upgradeStatus(svc.broker.State())}, toStatus(err)
}

func (svc *upgradeService) RestoreBehaviour(ctx context.Context, r *adminv1.RestoreBehaviourRequest) (*adminv1.RestoreBehaviourResponse, error) {
	s := svc.broker.State()
	release, err := meta.ParseRelease(r.GetBehaviour())
	if err != nil || release == s.Behaviour() {
		return &adminv1.RestoreBehaviourResponse{}, toStatus(err)
	}
	restores := svc.broker.RestoresAll()
	for q := range s.Queues() {
		if !q.Exclusive && (!restores || !svc.broker.Frozen(q)) {
			return nil, notHere("the cluster has queues, which keep the behaviour of release %s", s.Behaviour())
		}
	}
	if r.GetEarlyChanges() && release < meta.Release05 { // first, because a repeated restore stops at an equal behaviour
		if _, err := svc.broker.Cluster().Propose(actor(ctx), meta.SetRan05()); err != nil {
			return nil, toStatus(err)
		}
	}
	return &adminv1.RestoreBehaviourResponse{}, toStatus(svc.broker.Admin().SetBehaviour(actor(ctx), release, "the restore of a backup"))
}
