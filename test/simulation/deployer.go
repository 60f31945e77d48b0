package simulation

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// topologyFiles applies one random file after the other to a virtual host, under traffic. topology.go
// makes the files.
const topologyFiles part = "topology-files"

const (
	fileOwner = "team"
	// maxFiles bounds the dead-letter queues, of which a file may add two.
	maxFiles = 14
	// burstLength is how many messages each publisher sends around the application of a file.
	burstLength = 24
)

// A deployer is the operator of that workload. The history's lock guards Deployed.
type deployer struct {
	*visitor
	contract.Deployed
	// owns is whether it uses an owner and alters arguments, once no upgrade is unfinished.
	owns     bool
	files    []*topology
	suffixes []string               // of the names in each file
	bursts   []chan struct{}        // each starts a burst of a publisher
	ready    chan *testcluster.Node // a fault that receives from it sets off a request through that node
}

func (w *world) deployedFiles(p part) workload {
	d := &deployer{visitor: w.newVisitor(p, "deployer"), ready: make(chan *testcluster.Node)}
	d.Deliveries, d.Removed = map[string]*[]*contract.Delivery{}, map[string]time.Duration{}
	d.owns = d.rng.IntN(4) > 0 || w.Hidden[d.vhost] == p
	d.suffixes = awkwardSuffixes(w.random(p, "names"))
	w.deployer = d
	return workload{start: d.start, finish: d.finish, check: d.check}
}

func (d *deployer) start() {
	d.require("setup", d.deploy())
	for _, queue := range workQueues {
		d.consume(queue, queue)
	}
	for i := range 2 {
		v, burst := d.newVisitor(topologyFiles, "sender", i), make(chan struct{}, 1)
		d.bursts = append(d.bursts, burst)
		d.senders.Go(func() {
			v.roam(d.publishing, func(n *testcluster.Node) error {
				return v.connect(n, func(c visit) error { return d.publish(v, c, burst) })
			})
		})
	}
	d.senders.Go(func() {
		for len(d.files) < maxFiles && d.faulty.Err() == nil {
			if err := d.deploy(); err != nil {
				d.Violate("operation", "a file cannot be applied: %v", err)
				return
			}
		}
	})
	d.senders.Go(func() {
		for rng := d.random(topologyFiles, "watcher"); pause(d.publishing, upTo(rng, 2*time.Second)); {
			d.noteExport(pick(rng, d.members()...))
		}
	})
}

// deliveriesOf returns the list for the messages that were routed to a queue.
func (d *deployer) deliveriesOf(queue string) *[]*contract.Delivery {
	d.Lock()
	defer d.Unlock()
	if d.Deliveries[queue] == nil {
		d.Deliveries[queue] = new([]*contract.Delivery)
	}
	return d.Deliveries[queue]
}

// consume reads a queue until the end. Its messages were routed to origin.
func (d *deployer) consume(queue, origin string) {
	d.newVisitor(topologyFiles, queue).collect(queue, d.deliveriesOf(origin), nil)
}

// publish sends single messages, and bursts that do not wait for their confirms.
func (d *deployer) publish(v *visitor, c visit, burst <-chan struct{}) error {
	if err := c.Confirm(false); err != nil {
		return err
	}
	for range 20 { // then another node gets its turn
		count := 1
		select {
		case <-burst:
			count = burstLength
		case <-time.After(upTo(v.rng, 400*time.Millisecond)):
		case <-d.publishing.Done():
			return nil
		}
		var sent []*contract.Publish
		var confirms []*amqp.DeferredConfirmation
		for range count {
			p := &contract.Publish{Span: v.Begin(), Message: contract.Message{ID: v.newID(), Key: pick(v.rng, topologyKeys...)}, By: c.by}
			d.Locked(func() { d.Publishes = append(d.Publishes, p) })
			confirm, err := c.PublishWithDeferredConfirm(frontExchange, p.Key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(p.ID)})
			if err != nil {
				break
			}
			sent, confirms = append(sent, p), append(confirms, confirm)
			time.Sleep(d.withinChange(v.rng.Float64()) / burstLength * 2)
		}
		for i, p := range sent {
			if confirms[i].Wait() {
				d.Locked(func() { p.To, p.Outcome = d.Now(), contract.Confirmed })
			}
		}
		if err := c.failure(); err != nil {
			return err
		}
	}
	return nil
}

// withinChange returns that share of the time that a request for a file takes, roughly.
func (d *deployer) withinChange(share float64) time.Duration {
	return time.Duration(share * float64(12*d.step()+4*time.Millisecond))
}

// interrupt returns while a request for a file is in progress, or false if none comes soon. The node
// that has got the request is often the victim.
func (d *deployer) interrupt(e event) (event, bool) {
	rng := d.random(e, topologyFiles)
	if !slices.Concat(sudden, parts{cutLink}).has(e.Part) || rng.IntN(4) == 0 {
		return e, false
	}
	select {
	case n := <-d.ready:
		if i := slices.Index(d.members(), n); i >= 0 && rng.IntN(2) == 0 {
			e.Node = i
		}
		time.Sleep(d.withinChange(rng.Float64()))
		return e, true
	case <-time.After(cueTime):
		return e, false
	}
}

// deploy repeats the request for a new file through random nodes until it succeeds.
func (d *deployer) deploy() error {
	var last *topology
	if len(d.files) > 0 {
		last = d.files[len(d.files)-1]
	}
	// An owner would make an upgraded cluster write the newest formats. Nobody tells while all nodes are down.
	upgraded := d.From == 0 || last != nil && last.managed || d.finishedUpgrade()
	t := randomTopology(d.rng, last, d.suffixes[len(d.files)], d.owns && upgraded)
	if last != nil && d.plans(convert) {
		t.omitTypes() // the former type of a converted queue is a conflict
	}
	if last != nil && t.managed && !last.managed {
		// An owner's prune deletes only what it has applied before.
		adopt := func() error {
			return failure(d.apply(pick(d.rng, d.members()...), d.request(last.file, true)))
		}
		if err := eventually(adopt); err != nil {
			return err
		}
	}
	if last != nil {
		for _, queue := range last.guests {
			if !slices.Contains(t.guests, queue) {
				d.readLastTime(queue)
			}
		}
	}
	t.Span = contract.Span{From: contract.Never, To: contract.Never}
	d.Locked(func() { d.files, d.Topologies = append(d.files, t), append(d.Topologies, &t.Topology) })
	return eventually(func() error {
		n := pick(d.rng, d.members()...)
		err := d.attempt(t, n)
		d.noteExport(n)
		return err
	})
}

// finishedUpgrade reports whether a node has the newest behaviour.
func (d *deployer) finishedUpgrade() bool {
	return slices.ContainsFunc(d.members(), func(n *testcluster.Node) bool {
		running := n.Node()
		return running != nil && running.Broker().State().Behaviour() == meta.NewestRelease
	})
}

// readLastTime notes the messages of a queue that the next file deletes. Without an answer from a calm
// cluster, none is owed.
func (d *deployer) readLastTime(queue string) {
	s, into := d.Begin(), d.deliveriesOf(queue)
	ids, err := d.fetch(pick(d.rng, d.members()...), queue, adminv1.AckMode_ACK_MODE_REQUEUE)
	s.To = d.Now()
	d.Lock()
	defer d.Unlock()
	for _, id := range ids {
		*into = append(*into, &contract.Delivery{ID: id})
	}
	d.Removed[queue] = given(err == nil && !d.Disturbed(s), s.From)
}

// request returns the request that makes the virtual host match a file.
func (d *deployer) request(file definitions, managed bool) *adminv1.ApplyDefinitionsRequest {
	if !managed {
		return &adminv1.ApplyDefinitionsRequest{Vhost: d.vhost, Prune: true, Definitions: toJSON(file)}
	}
	return &adminv1.ApplyDefinitionsRequest{Vhost: d.vhost, Prune: true, Owner: fileOwner, Alter: true, Force: true,
		Files: []*adminv1.DefinitionFile{{Name: "topology.json", Content: toJSON(file)}}}
}

// apply sends a request, which may fail only because of another event.
func (d *deployer) apply(n *testcluster.Node, request *adminv1.ApplyDefinitionsRequest) (*adminv1.DefinitionPlan, error) {
	s := d.Begin()
	r, err := n.Admin().ApplyDefinitions(d.call(), request)
	s.To = d.Now()
	causes := contract.Losses | contract.Alarm
	if status.Code(err) == codes.Aborted && request.GetFingerprint() != "" {
		causes |= contract.Move | contract.Convert // they change a queue of the plan
	}
	var excused bool
	d.Locked(func() { excused = d.During(s, causes) })
	d.Judge(contract.Upkeep, err == nil, excused, "definitions apply through %s in %v: %v", n.Name, s, err)
	return r.GetPlan(), cmp.Or(err, unless(r.GetPlan().GetConflicts() == 0, "conflicts: %v", r))
}

// attempt asks a node for the plan, waits for a fault or for a while, and has the plan carried out.
func (d *deployer) attempt(t *topology, n *testcluster.Node) error {
	request := d.request(t.file, t.managed)
	request.DryRun = true
	plan, err := d.apply(n, request)
	if err != nil {
		return err
	}
	d.Judge("whole file", plan.GetStepwise() == "", d.From != 0 && !t.managed, "%s plans steps: %s", n.Name, plan.GetStepwise())
	request.DryRun, request.Fingerprint = false, given(t.managed && d.rng.IntN(2) == 0, plan.GetFingerprint())
	if t.number > 0 && t.From == contract.Never {
		select {
		case d.ready <- n:
		case <-time.After(upTo(d.rng, 3*time.Second)):
		}
	}
	d.Locked(func() { t.From, t.Stepwise = min(t.From, d.Now()), t.Stepwise || plan.GetStepwise() != "" })
	for _, burst := range d.bursts {
		select {
		case burst <- struct{}{}:
		default:
		}
	}
	if d.Hidden[d.vhost] == topologyFiles && t.number > 0 {
		request = d.applyInParts(t, n, request)
	}
	err = d.Record(contract.Incident{Name: "apply", Nodes: []string{n.Name}, Detail: fmt.Sprintf("%q %v", t.own(markPrefix), t.limits)},
		func() error { return failure(d.apply(n, request)) })
	if err == nil {
		d.Locked(func() { t.To = d.Now() })
	} else if t.Stepwise {
		time.Sleep(restTime) // its steps may still take effect
	}
	return err
}

// applyInParts does what a broker would that takes one object after the other, and knows no owners. It
// returns the request for the rest.
func (d *deployer) applyInParts(t *topology, n *testcluster.Node, whole *adminv1.ApplyDefinitionsRequest) *adminv1.ApplyDefinitionsRequest {
	for _, file := range []definitions{{"policies": t.file["policies"]}, t.file} {
		// The proof fails if this has no effect.
		_, _ = n.Admin().ImportDefinitions(d.call(), &adminv1.ImportDefinitionsRequest{Vhost: d.vhost, Definitions: toJSON(file)})
		d.noteExport(n)
		time.Sleep(time.Second)
	}
	whole.Owner, whole.Force, whole.Fingerprint = "", false, ""
	return whole
}

func (d *deployer) export(ctx context.Context, n *testcluster.Node) (definitions, error) {
	r, err := n.Admin().ExportDefinitions(ctx, &adminv1.ExportDefinitionsRequest{Vhost: d.vhost})
	if err != nil {
		return nil, err
	}
	return parseExport(r.GetDefinitions())
}

// noteExport adds the export of a node to the history, unless the node is down or a standby.
func (d *deployer) noteExport(n *testcluster.Node) {
	ctx, cancel := context.WithTimeout(d.serving, time.Second)
	defer cancel()
	e := &contract.Export{Span: d.Begin(), Node: n.Name}
	exported, err := d.export(ctx, n)
	if err == nil && !hasRole(n, meta.Standby) {
		e.To, e.Objects = d.Now(), exported.objects()
		d.Locked(func() { d.Exports = append(d.Exports, e) })
	}
}

// finish requires that the last limits act, and then reads the queues that have had no consumer.
func (d *deployer) finish() {
	last := d.files[len(d.files)-1]
	for queue, limit := range last.limits {
		var ready int
		err := eventually(func() error {
			r, err := d.admin().GetQueue(d.call(), &adminv1.GetQueueRequest{Vhost: d.vhost, Name: queue})
			ready = int(r.GetQueue().GetMessagesReady())
			return cmp.Or(err, unless(ready <= int(limit), "its limit is %d: %v", limit, r))
		})
		d.judgeLength(d.vhost+"/"+queue, ready-int(limit), err)
	}
	for _, queue := range sorted(last.queues) {
		if i := slices.IndexFunc(cappedQueues, func(source string) bool { return strings.HasPrefix(queue, lettersPrefix+source) }); i >= 0 {
			d.consume(queue, cappedQueues[i])
		} else if !slices.Contains(workQueues, queue) {
			d.consume(queue, queue)
		}
	}
}

// judgeLength requires that a queue without consumers is within its limit. It may stay above by the
// messages that it has got during a switchover, when it drops none.
func (w *world) judgeLength(queue string, excess int, err error) {
	var entries []time.Time
	w.witness.about(queue, func(t *testimony) { entries = slices.Clone(t.entries) })
	w.Locked(func() {
		entries = slices.DeleteFunc(entries, func(at time.Time) bool {
			return !w.During(contract.Span{From: at.Sub(w.Start), To: at.Sub(w.Start)}, contract.Switch)
		})
	})
	w.Judge("length", err == nil, 0 < excess && excess <= len(entries), "queue %s: %v", queue, err)
}

func (d *deployer) check() {
	d.CheckDeployed(&d.Deployed)
	d.admitClients()
	defer d.endClients()
	last := d.files[len(d.files)-1]
	for _, n := range d.members() {
		d.audit(n, n.Name, last)
	}
	if d.backup != nil {
		d.checkBackup()
	}
}

// audit requires that a node has the objects of a file, that all of them have the file's owner, and
// that it accepts the former arguments.
func (d *deployer) audit(n *testcluster.Node, where string, t *topology) {
	exported, err := d.export(d.call(), n)
	objects := exported.objects()
	d.Judge("whole file", slices.Equal(objects, t.Objects), false, "in the end, %s lacks %q, and has %q: %v", where, lacking(objects, t.Objects), objects, err)
	if !t.managed {
		return
	}
	owned := exported.ownedBy(fileOwner).objects()
	d.Judge("managed", slices.Equal(owned, t.Objects), false, "on %s, the owner lacks %q", where, lacking(owned, t.Objects))
	err = d.connect(n, func(c visit) error { return declareSideBySide(c, d.files[:t.number+1]) })
	d.Judge("managed", err == nil, false, "%s refuses a declaration: %v", where, err)
}

func lacking(has, wanted []string) []string {
	return slices.DeleteFunc(slices.Clone(wanted), func(s string) bool { return slices.Contains(has, s) })
}

// declareSideBySide declares the altered queue as the applications of the last two files that differ do.
func declareSideBySide(c visit, files []*topology) error {
	var declared []string
	for _, t := range slices.Backward(files) {
		i := slices.IndexFunc(t.file["queues"], func(o object) bool { return o["name"] == cappedByArguments })
		arguments := amqp.Table{}
		maps.Copy(arguments, t.file["queues"][i]["arguments"].(object))
		arguments["x-queue-type"] = string(t.queues[cappedByArguments])
		if text := fmt.Sprint(arguments); len(declared) < 2 && !slices.Contains(declared, text) {
			declared = append(declared, text)
			if _, err := c.QueueDeclare(cappedByArguments, true, false, false, false, arguments); err != nil {
				return fmt.Errorf("with %v: %w", arguments, err)
			}
		}
	}
	return nil
}

// checkBackup restores the virtual host from the last backup, which must have one whole file. That takes
// another cluster, because a copy under another name has no owners.
func (d *deployer) checkBackup() {
	other := testcluster.Start(d.t, 1, d.mode())
	n := other.Nodes[0]
	defer func() { d.require("process", n.Stop()) }()
	d.require("backup", failure(d.backup.Restore(d.call(), n.Admin(), backup.RestoreOptions{VHost: d.vhost, As: d.vhost})))
	access := definitions{"users": {{"name": user, "password": user, "tags": ""}}}
	access.vhost(d.vhost)
	d.require("backup", failure(n.Admin().ImportDefinitions(d.call(), &adminv1.ImportDefinitionsRequest{Definitions: toJSON(access)})))
	exported, err := d.export(d.call(), n)
	d.require("backup", err)
	objects := exported.objects()
	d.CheckDeployed(&contract.Deployed{Topologies: d.Topologies, Exports: []*contract.Export{{Span: d.Backup, Node: "the backup", Objects: objects}}})
	for _, t := range d.files {
		if slices.Equal(t.Objects, objects) {
			d.audit(n, "the restored node", t)
		}
	}
}
