package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	nethttp "net/http"
	"runtime/pprof"
	"slices"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/admin/backup/history"
	"github.com/brokerd/brokerd/admin/http"
	"github.com/brokerd/brokerd/admin/http/api"
	"github.com/brokerd/brokerd/admin/metrics"
	"github.com/brokerd/brokerd/admin/trial"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/internal/syserr"
	"github.com/brokerd/brokerd/store"
)

// Values of Node.phase. HTTP handlers may use the node's components only in phaseServing.
const (
	phaseStarting int32 = iota
	phaseServing
	phaseStopping
)

// Goroutines inherit these labels, by which CPU profiles tell subsystems apart.
var (
	storeLabels    = pprof.WithLabels(context.Background(), pprof.Labels("subsystem", "store"))
	linkLabels     = pprof.WithLabels(context.Background(), pprof.Labels("subsystem", "links"))
	metadataLabels = pprof.WithLabels(context.Background(), pprof.Labels("subsystem", "metadata"))
)

// shortages are the resource alarms of this node.
type shortages struct{ memory, disk bool }

// openAPI creates the management API. All components must be open.
func (n *Node) openAPI() {
	c := n.cfg
	n.api.Store(api.New(api.Options{Broker: n.broker, AMQP: n.server, Admin: n.admin, Host: host{n}, Product: c.AMQP.Product, Version: c.AMQP.Version,
		NotReady: n.probe, TargetSize: c.Cluster.ExpectedSize(), PathPrefix: c.HTTP.PathPrefix, NodeTags: c.Node.Tags, MaxConnections: c.HTTP.MaxConnections,
		ClusterTags: c.Cluster.Tags, AdminTool: c.HTTP.AdminTool,
		HidePasswords: c.OAuth2.HTTPPasswords != "allow", OnlyTokens: c.OAuth2.HTTPPasswords == "refuse",
		SessionLife: c.HTTP.SessionTimeout, MaxBody: c.HTTP.MaxBody, Origins: c.HTTP.Origins, Insecure: c.HTTP.Insecure, Secret: c.Cluster.Secret, Logger: n.log}))
}

// serveAPI answers requests to the management API while the node serves.
func (n *Node) serveAPI(w nethttp.ResponseWriter, r *nethttp.Request) {
	if a := n.api.Load(); a != nil && n.phase.Load() == phaseServing {
		http.Metered(n.server.Budget(), n.cfg.HTTP.MaxBody, a).ServeHTTP(w, r)
		return
	}
	nethttp.Error(w, n.notReady(), nethttp.StatusServiceUnavailable)
}

// storeTrouble returns what keeps the node from storing messages, nil if there is nothing.
func (n *Node) storeTrouble() error {
	return cmp.Or(n.store.Trouble(), n.broker.Leaders().Replicas().Trouble())
}

// wantsRoom reports whether trouble of the store ends when the disk has room again.
func wantsRoom(err error) bool {
	full := errors.Is(err, store.ErrNoSpace) || syserr.Is(err, syscall.ENOSPC)
	return full && broken(err) == nil
}

// notReady says why the node does not serve clients as it should, "" if it does. A shortage of
// memory or disk is no reason while consumers can end it: they must be able to connect.
func (n *Node) notReady() string {
	switch n.phase.Load() {
	case phaseStarting:
		if step := n.step.Load(); step != nil && step.doing == stepRoom {
			return "the node is starting: " + stepRoom
		}
		return "the node is starting"
	case phaseStopping:
		return "the node is stopping"
	}
	if u := n.broker.Cluster().Unfit(); u != nil {
		return "the node is unfit: " + u.Error()
	}
	if reason := n.broker.Cluster().Leaderless(); reason != "" {
		return "the metadata group has no leader: " + reason
	}
	if n.server.Refusing() {
		return "new connections are refused: the node is being drained, or was told to"
	}
	if err := cmp.Or(n.store.Full(), n.broker.Leaders().Replicas().Full()); err != nil {
		return "the disk is too full for acknowledgements, purges and deletions: " + err.Error()
	}
	for _, err := range []error{n.store.Trouble(), n.broker.Leaders().Replicas().Trouble()} {
		if err != nil && !wantsRoom(err) {
			return "persistent messages may not be stored: " + err.Error()
		}
	}
	if socket.Scarce(socket.Spare()) {
		return "new connections are refused: file descriptors are nearly used up"
	}
	return ""
}

// probe is notReady for health checks. A load balancer must also avoid a cluster that does not
// serve. A rolling restart must not wait for that, and asks with ?standby=ok. It must wait for a
// node that has returned and is catching up, and asks with ?replicas=whole.
func (n *Node) probe(r *nethttp.Request) string {
	reason := n.notReady()
	if reason == "" && !n.broker.State().Serves() && r.URL.Query().Get("standby") != "ok" {
		return "the cluster is not the primary of its pair"
	}
	if reason == "" && r.URL.Query().Get("replicas") == "whole" && n.broker.Leaders().Replicas().Arriving() {
		return "the node is still copying its replicas"
	}
	return reason
}

func (n *Node) administrator(ctx context.Context, given auth.Credentials) (_ context.Context, stop func(), _ error) {
	if n.phase.Load() != phaseServing {
		return nil, nil, auth.Delayed("the node does not serve")
	}
	u, err := n.broker.Login(audit.WithActor(ctx, audit.Actor{Address: given.Address.String(), Protocol: "HTTP"}), given)
	if err != nil {
		return nil, nil, err
	}
	ctx, stop = n.broker.Watches().While(ctx, u, func(now *auth.Identity) error {
		if !slices.Contains(now.Tags, "administrator") || now.PasswordChanged() {
			return fmt.Errorf("user '%s' is no administrator with that password", now.Name)
		}
		return nil
	})
	if err := context.Cause(ctx); err != nil {
		stop()
		n.broker.Records().Audit().Refused(u.Name, given.Address.String(), "HTTP", err)
		return nil, nil, err
	}
	return ctx, stop, nil
}

// snapshot implements metrics.Source.Snapshot.
func (n *Node) snapshot() *metrics.Snapshot {
	if n.phase.Load() != phaseServing {
		return nil
	}
	s, group := n.broker.State(), n.broker.Meta()
	m := &metrics.Snapshot{
		Node: n.cfg.Node.Name, Cluster: n.broker.ClusterName(), ClusterID: n.broker.Cluster().ID(),
		Release: Release, Compatible: n.cfg.AMQP.Version, Rabbit43: n.broker.Rabbit43(), Ready: n.notReady() == "",
		LikeRabbitMQ: n.broker.Admin().ToolsLikeRabbitMQ(),
		Server:       n.server.Stats(), Latencies: n.server.Latencies(), Protocols: n.server.ProtocolStats(), Uptime: time.Since(n.began), Broker: n.broker.Stats(), MQTT: n.broker.MQTT().Stats(), Store: n.store.Stats(),
		ClockSkew: n.broker.Cluster().Clock().Skew(),
		Queues:    metrics.Sum(n.broker.LedQueues()), Quorum: n.broker.Leaders().Replicas().Stats(), WithoutMajority: n.broker.WithoutMajority(),
		Exchanges: s.NumExchanges(), Bindings: s.NumBindings(), ClusterQueues: s.NumQueues(), UpgradeUnfinished: s.Behaviour() != meta.NewestRelease,
		MetadataLeads: group.IsLeader(), MetadataHasLeader: group.Leader() != "", RelayedLinks: len(n.broker.Cluster().Relays()),
		ChokedLinks: len(n.broker.Cluster().Choked()),
		MemoryUsed:  memoryInUse(), MemoryLimit: n.live.Load().Memory.Watermark(),
		Trial:         trial.Status(n.broker.State()),
		MessageMemory: n.memory.Resident(), MessageBudget: n.memory.Budget(), Migration: n.admin.Migration(), Standby: n.admin.Standby(),
		Backups:     history.Of(n.broker.State()),
		DiskMinFree: n.diskLimit(), FewFiles: socket.Scarce(socket.Spare()),
	}
	for q, st := range n.broker.DelayStores {
		exchange, _ := q.StoreOf()
		m.Delaying = append(m.Delaying, metrics.DelayingExchange{VHost: q.VHost, Name: exchange, Messages: st.Held()})
		m.Queues.DeadLetters += st.DeadLetters
	}
	m.SlowResource = n.broker.Cluster().Slowness(n.broker.NodeID()).Resource
	if u := n.broker.Cluster().Unfit(); u != nil {
		m.UnfitCause, m.UnfitReason = string(u.Cause), u.Error()
	}
	m.Replicas, m.Moves = s.ReplicasOn(n.broker.NodeID()), n.broker.Leaders().Moves()
	for _, z := range n.broker.ZoneLosses() {
		if z.Zone == n.broker.Cluster().Zone() {
			m.Zone = z
		}
	}
	if n.broker.Cluster().Withdrawn() { // it has closed its links, and cannot know
		m.WithoutMajority = 0
	}
	m.Quotas = n.broker.Quotas().All()
	m.Held, m.HeldBytes = n.server.Held()
	m.Recorders = n.server.Recorders()
	m.Undo.Kept, m.Undo.Restored, m.Undo.Missed = n.broker.Undo().Bins().Totals()
	m.Undo.Unroutable = n.broker.Undo().Bins().KeptUnroutable()
	m.Undo.Bytes = n.broker.Undo().BinBytes()
	m.Input = n.server.Budget().Stats()
	m.Output.Bytes, m.Output.Waiting = n.input.Output.Used()+n.input.Relayed.Used(), int64(n.server.OutputWaiting())
	m.Objects = objects{n.broker, n.server, n.admin}
	m.Logins.Backends, m.Logins.Throttled = n.broker.Backends().Stats()
	m.Logins.Expired = n.server.ExpiredLogins()
	m.Links = n.linkStatuses()
	at := &m.Metadata
	at.Term, at.Last, at.Committed, at.Applied, at.Cut = group.Progress()
	at.CommitLatency = group.CommitLatency()
	m.HTTPLoginsAccepted, m.HTTPLoginsRefused = n.httpLogins()
	m.MetadataDamages, _ = n.broker.Cluster().MetadataDamage() // the doctor shows what is left
	if err := n.storeTrouble(); err != nil {
		m.Store.Trouble = err.Error()
	}
	for other := range s.Nodes() {
		if other.Incarnation > 0 && !n.broker.Cluster().Reachable(other.Name) {
			m.UnreachableNodes++
		}
	}
	for _, other := range n.broker.Cluster().Nodes() {
		if other.Reachable && !other.Self {
			m.Peers = append(m.Peers, cmp.Or(other.DisplayName, other.Name))
		}
	}
	m.VHosts, m.Users = count(s.VHosts()), count(s.Users())
	if a := n.shortages.Load(); a != nil {
		m.MemoryAlarm, m.DiskAlarm = a.memory, a.disk
	}
	if leaf := n.amqpLeaf(); leaf != nil {
		m.CertificateExpires = leaf.NotAfter
	}
	for _, c := range (host{n}).AllCertificates() {
		m.AddCertificate(c.Section, c.CA, c.Expires)
	}
	m.RestartBlocked = n.nextStart.result(n.checkNextStart, startCheckInterval, 0) != nil
	return m
}

// httpLogins counts the passwords that the management API has checked.
func (n *Node) httpLogins() (accepted, refused uint64) {
	if a := n.api.Load(); a != nil {
		return a.Logins()
	}
	return 0, 0
}
