package simulation

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// patience is how long a healthy cluster may take for anything. Links wait up to 30 s between
// attempts, and so do members after a power cut.
const patience = 2 * time.Minute

// A world is one run of a scenario.
type world struct {
	scenario
	contract.History
	t         *testing.T
	site            // the first cluster, and the only one without a standby
	pair      *pair // nil without a standby
	lanes     []*lane
	workloads []workload
	witness   witness
	loaded    time.Duration // when all clients had started
	file      string        // with the definitions that all nodes load, or empty
	lag       *lagProbe     // nil without a fault that needs it
	deployer  *deployer     // nil without topologyFiles
	// beforePowerCut is nil without lastWords.
	beforePowerCut func(*testcluster.Node)

	// These end in this order: with the last event, the last publish, and the last client.
	faulty, publishing, serving context.Context
	endServing                  func()
	senders, receivers          sync.WaitGroup

	// The history's lock guards these.
	primary     *site // to which clients connect
	claimed     map[*testcluster.Node]bool
	lullEnd     time.Duration
	alarmProbes []contract.AlarmProbe

	backup   *backup.Backup  // the last one; the operator owns it
	backedUp *site           // that has made it
	bindings []bindingChange // those that were answered
}

// A site is a cluster. The history's lock guards its lists.
type site struct {
	cluster *testcluster.Cluster
	nodes   []*testcluster.Node  // the members
	unfelt  []*contract.Incident // its faults since it last had the clients
}

// members returns the nodes to which clients connect.
func (w *world) members() (nodes []*testcluster.Node) {
	w.Locked(func() { nodes = w.primary.nodes })
	return nodes
}

func (w *world) nodesOf(s *site) (nodes []*testcluster.Node) {
	w.Locked(func() { nodes = s.nodes })
	return nodes
}

// names returns those of the nodes. The caller holds the lock.
func (s *site) names() (names []string) {
	for _, n := range s.nodes {
		names = append(names, n.Name)
	}
	return names
}

func (w *world) admin() *testcluster.Admin { return w.members()[0].Admin() }

// log returns what the nodes of all sites have logged.
func (w *world) log() string {
	if w.pair == nil {
		return w.cluster.Log()
	}
	return w.cluster.Log() + w.pair.far.cluster.Log()
}

func (w *world) configure(c *config.Config) {
	testcluster.SyncStore(c)
	c.Machine.Witness = &w.witness
	c.Definitions.Load = w.file
	w.configureLogs(c)
	w.configurePlacement(c)
	w.configureRecords(c)
	w.configureSickness(c)
	if w.plans(standby) {
		testcluster.ListenForAdmins(c)
	}
	if w.Paging {
		c.Queue.ResidentBytes = 256 << 10
	}
}

// run plays the scenario in the bubble of t, and leaves the violations in the history.
func (w *world) run(t *testing.T) {
	w.t, w.Start, w.claimed = t, time.Now(), map[*testcluster.Node]bool{}
	w.witness.start = w.Start
	w.writeDefinitionsFile()
	w.cluster = testcluster.Start(t, startNodes, w.mode(), w.origin(), w.configure)
	w.nodes, w.primary = slices.Clone(w.cluster.Nodes), &w.site
	var endFaults, endPublishing func()
	w.admitClients()
	w.publishing, endPublishing = context.WithCancel(w.serving)
	w.faulty, endFaults = context.WithCancel(w.publishing)
	defer w.senders.Wait()
	defer w.endClients()

	if w.plans(damage) { // a group that the first node has founded alone has no second copy yet
		w.await("health", w.healthy)
	}
	idle := measure()
	if w.plans(standby) {
		w.startPair()
	}
	w.define()
	w.grow()
	w.startLanes()
	w.senders.Go(w.changeBindings)
	for _, l := range w.workloads {
		l.start()
	}
	w.healLinks(&w.site)
	for _, n := range w.nodes {
		w.mendDisk(n)
	}
	w.loaded = w.Now()
	w.playEvents()
	endFaults()
	w.await("health", w.healthy)
	if w.pair != nil {
		w.pair.recover()
	}
	w.retryAlarms()
	w.playSickness()
	w.playSecondProcesses()
	w.awaitProgress(w.Now())
	endPublishing()
	w.awaitAnswers()
	for _, l := range w.workloads {
		l.finish()
	}
	w.awaitEmpty()
	w.await("relay", w.linkedDirectly)
	w.readBack()
	w.endClients()
	w.noteWitnessed()
	w.Check()
	w.CheckAlarms(w.alarmProbes)
	for _, l := range w.workloads {
		l.check()
	}
	for _, n := range w.cluster.Nodes {
		for _, what := range n.Forgotten() {
			w.Violate("forgotten", "%s: %s", n.Name, what)
		}
	}
	w.await("metadata", w.equalMetadata)
	w.checkBindings()
	w.checkUpgrade()
	if w.pair != nil { // records and books stay with their cluster
		w.pair.finish()
		return
	}
	w.checkRecords()
	w.checkBooks()
	if w.plans(fullDisk) {
		w.checkRestart()
	}
	w.awaitRelease(idle)
	if w.plans(backUp) {
		w.checkRestoredCluster()
	}
}

// admitClients begins a time in which clients can connect. None may be left of an earlier one.
func (w *world) admitClients() { w.serving, w.endServing = context.WithCancel(w.t.Context()) }

func (w *world) endClients() {
	w.endServing()
	w.receivers.Wait()
}

// eventually returns nil once the condition does, or else its last error.
func eventually(condition func() error) error {
	for end, wait := time.Now().Add(patience), 100*time.Millisecond; ; wait = min(wait*3/2, 2*time.Second) {
		if err := condition(); err == nil || time.Now().After(end) {
			return err
		}
		time.Sleep(wait)
	}
}

func (w *world) await(rule string, condition func() error) { w.require(rule, eventually(condition)) }

// require ends the run with a violation unless err is nil.
func (w *world) require(rule string, err error) {
	if err != nil {
		w.Violate(rule, "at %v: %v", w.Now(), err)
		w.t.FailNow()
	}
}

// call returns the context for one request.
func (w *world) call() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), patience/2)
	w.t.Cleanup(cancel)
	return ctx
}

func toJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

func (w *world) load(d definitions) {
	_, err := w.admin().ImportDefinitions(w.call(),
		&adminv1.ImportDefinitionsRequest{Definitions: toJSON(d), SpreadLeaders: true})
	w.require("setup", err)
}

func (w *world) define() {
	d := definitions{"users": {{"name": user, "password": user, "tags": ""}}}
	d.vhost(binderVHost)
	// A rescue stops at a full queue.
	d.queue(binderVHost, mainQueue, topicExchange, object{"x-queue-type": quorum, "x-max-length": 1 + given(w.plans(promotion), 10_000)})
	var addresses []string
	for _, n := range w.nodes {
		addresses = append(addresses, n.AMQP())
	}
	if w.plans(switchover) {
		for _, n := range w.pair.far.nodes {
			addresses = append(addresses, n.AMQP())
		}
	}
	for _, name := range sorted(w.Lanes) {
		w.addLane(name, d, addresses)
	}
	w.addWorkloads(d)
	w.load(d)
}

func unless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func (w *world) linksRun() error {
	r, err := w.admin().ListLinks(w.call(), &adminv1.ListLinksRequest{})
	for _, l := range w.lanes {
		if l.has(links...) && !slices.ContainsFunc(r.GetLinks(), func(k *adminv1.Link) bool {
			return k.GetVhost() == l.vhost && k.GetState() == adminv1.LinkState_LINK_STATE_RUNNING
		}) {
			return fmt.Errorf("the link of lane %s does not run: %v %v", l.vhost, r, err)
		}
	}
	return nil
}
