package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/cmd/brokerctl/rabbit"
	"github.com/brokerd/brokerd/test/kit/testdoc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// refused are the commands that say what takes their place, and whether their exit code is another
// than 0.
var refused = func() map[string]bool {
	names := make(map[string]bool)
	for _, r := range rabbit.Replaced {
		for name := range strings.FieldsSeq(r.Names) {
			names[name] = !r.Done
		}
	}
	return names
}()

// elsewhere are the commands that are no client of a node, or end it. They are tested beside their
// own files.
var elsewhere = map[string]bool{"perf": true, "perf scenario": true, "backup create": true, "backup verify": true, "backup restore": true,
	"undo default": true, "migrate back": true, "migrate plan": true, "migrate start": true, "migrate finish": true, "migrate abort": true,
	"standby follow": true, "standby status": true, "standby switchover": true, "standby promote": true, "standby rescue": true, "standby detach": true,
	"standby hand-back": true,
	"nodes stop":        true, "nodes reset": true, "stop_app": true, "reset": true, "force_reset": true, "stop": true, "shutdown": true,
	"migrate trial": true, "migrate trial status": true, "migrate trial stop": true, "migrate trial clear": true,
	"definitions check": true, "definitions schema": true}

// restless are the commands whose stats change from run to run: their golden files have 0 for each
// number.
var restless = regexp.MustCompile(`^$|^(status|top|timeline|logs|log_tail|events|doctor|health|nodes (show|list|environment|adjust|recorders)|queues (members|groups)|quorum_status|stream_status|cluster (status|rebalance)|rebalance|cluster_status|metadata_store_status|environment|listeners|memory_breakdown|report|connections|channels|consumers|list_(connections|channels|consumers)|trace|certs|completion|close_|definitions export|export_definitions|hash_password|message_size|list_node_auth)`)

// harmless are the commands that change nothing: each node of the cluster has to give the same
// answer.
var harmless = regexp.MustCompile(`(^| )(list|show|status|effective|explain|peek|health|doctor|top|timeline|logs|events|trace|audit|history|recorders|environment|whoami|diff|export|members|quorum_status)$|^(list_|check_|await|wait|ping|cluster_status|completion|node_health|listeners|memory_|tls_|metadata_|log_tail|consume_|report|hash_|has_|message_size|rabbitmqctl|start_app|nodes start)`)

// messages are the commands whose examples need some.
var messages = regexp.MustCompile(`^$|queue|peek|vhosts list|rebalance`)

// replicated are the commands that need a quorum queue, and growing those that give it a copy on
// node3.
var (
	replicated = regexp.MustCompile(`member|grow$|shrink|quorum_status|transfer.leadership`)
	growing    = regexp.MustCompile(`add.member|grow$`)
)

// streaming are the commands that need a stream.
var streaming = regexp.MustCompile(`^streams |^(stream_status|list_stream_tracking|reset_offset|restart_stream)$|_replica$|_super_stream$`)

// linked are the commands that need a shovel and a federation link.
var linked = regexp.MustCompile(`shovel|federation`)

// diagnosing are the commands that would report the losses and warnings of other examples, so they
// run first.
var diagnosing = regexp.MustCompile(`^(doctor|report)$`)

// adjusting are the commands that change a running node.
var adjusting = regexp.MustCompile(`^(nodes adjust|set_log_level|set_vm_memory_high_watermark|set_disk_free_limit|suspend_listeners)$`)

// waiting are the commands whose examples take seconds.
var waiting = regexp.MustCompile(`_replica$|add.member|rebalance|cluster leave|transfer.leadership`)

// toldEffect matches the effects of a change, which depend on all nodes answering in time. See
// TestEffects.
var toldEffect = regexp.MustCompile(`(?m)^brokerctl: ((queue|exchange) '[^']*'|queues and exchanges that change): .*\n`)

// TestExamples runs the examples in the help of every command against a cluster of three nodes, and
// compares what they print with golden files. The nodes take turns; with THOROUGH, what changes
// nothing is asked of each.
func TestExamples(t *testing.T) {
	testwait.Long(t)
	t.Chdir(t.TempDir())
	t.Setenv("BROKERCTL_CONFIG", filepath.Join(t.TempDir(), "config.yaml"))
	nodes, _ := startNodes(t, "node1", "node2", "node3") // the shared cluster has the warnings of other tests
	e := &examples{nodes: nodes, temp: filepath.Dir(t.TempDir())}
	e.prepare(t)
	turn := 0
	var later []func()
	each(rootCommand("", false), func(cmd *cobra.Command) {
		path := strings.TrimPrefix(strings.TrimPrefix(cmd.CommandPath(), "brokerctl"), " ")
		if elsewhere[path] || cmd.Name() == "help" {
			return
		}
		if !cmd.HasSubCommands() && cmd.Example == "" {
			t.Errorf("%s has no example", cmd.CommandPath())
		}
		if cmd.Example == "" {
			return
		}
		turn++ // whichever examples are run, each has its node
		first := turn
		test := func(t *testing.T) {
			if waiting.MatchString(path) && !testwait.Thorough() {
				t.Skip("it waits for real timers; set THOROUGH=1")
			}
			var b strings.Builder
			for i, line := range strings.Split(strings.TrimSpace(cmd.Example), "\n") {
				b.WriteString(e.run(t, path, strings.TrimSpace(line), first+i))
			}
			testdoc.File(t, filepath.Join(goldenDir, fileName(path)), []byte(b.String()))
		}
		run := func() { t.Run(strings.ReplaceAll(path, " ", "/"), test) }
		if diagnosing.MatchString(path) {
			run()
		} else {
			later = append(later, run)
		}
	})
	for _, run := range later {
		run()
	}
}

// examples is the cluster that the examples are run against.
type examples struct {
	nodes   []*testNode
	temp    string // parent of the test's directories, whose name ends in a random number
	fixture string // file that defines what the examples speak of
	clean   bool   // nothing was changed since reset
	filled  bool   // there are messages in the queue orders
}

// run runs a line and returns what a golden file has of it.
func (e *examples) run(t *testing.T, path, line string, turn int) string {
	t.Helper()
	_, answered := refused[path]
	fixed := harmless.MatchString(path) || answered
	filled := !strings.Contains(path, "delete") && !answered && messages.MatchString(path)
	if !answered { // a fixed answer does not depend on the cluster
		special := replicated.MatchString(path) || streaming.MatchString(path) || linked.MatchString(path) || strings.HasPrefix(path, "mqtt ") ||
			strings.HasPrefix(path, "delayed ") || strings.HasPrefix(path, "messages ")
		if !e.clean || !fixed || filled != e.filled || special {
			e.reset(t, path, filled)
		}
		e.clean = fixed && !special
	}
	if adjusting.MatchString(path) {
		defer e.readjust(t)
	}
	asked := e.nodes[turn%len(e.nodes):][:1]
	if fixed && testwait.Thorough() {
		asked = e.nodes
	} else if guest := e.guest(t, path); guest != nil {
		defer e.dismiss(t, guest)
		asked = []*testNode{guest.testNode}
		if !guest.asked {
			asked = e.nodes[turn%len(e.nodes):][:1]
		}
	}
	answer := ""
	for _, n := range asked {
		r := e.example(t, n, line)
		for tries := 0; r.unsettled() && tries < 5; tries++ {
			e.reset(t, path, filled)
			r = e.example(t, n, line)
		}
		if r.code != 0 && !refused[path] {
			t.Errorf("%s on %s: exit code %d\n%s%s", line, n.name, r.code, r.out, r.errs)
		}
		text := fmt.Sprintf("$ %s\n%s%s", line, r.out, r.errs)
		if r.code != 0 {
			text += fmt.Sprintf("exit code %d\n", r.code)
		}
		text, _, _ = strings.Cut(text, "\nlogins:\n") // they depend on the earlier examples
		text = e.normalize(path, toldEffect.ReplaceAllString(text, ""))
		if answer != "" && text != answer {
			t.Errorf("%s answers\n%s\nanother node\n%s", n.name, text, answer)
		}
		answer = text
	}
	return answer
}

// guest is a fourth node for the examples that take one in, or out.
type guest struct {
	*testNode
	asked bool // the example is about the node that is asked, and this is it
}

// guest starts the fourth node if the examples of a command need one.
func (e *examples) guest(t *testing.T, path string) *guest {
	t.Helper()
	g := &guest{asked: true}
	var members []string
	switch path {
	case "cluster join", "join_cluster":
	case "cluster remove", "forget_cluster_node":
		g.asked = false
		fallthrough
	case "cluster leave":
		members = []string{e.nodes[0].clusterAddress()}
	default:
		return nil
	}
	g.testNode = newNode(t, "node4", members...)
	if path == "cluster leave" {
		e.nodes[0].must(t, "queues", "declare", "visitors", "--durable", "--leader", "node4")
	}
	if !g.asked {
		g.leave(t)
		testwait.Until(t, "node4 is gone", func() bool { return !e.nodes[0].node.Broker().Cluster().Reachable(g.node.Broker().NodeID()) })
	}
	return g
}

// leave stops the fourth node.
func (g *guest) leave(t *testing.T) {
	if err := g.stop(); err != nil {
		t.Error(err)
	}
}

// dismiss stops the fourth node and has the others forget it, if the example has not.
func (e *examples) dismiss(t *testing.T, g *guest) {
	g.leave(t)
	n := e.nodes[0]
	if b := n.node.Broker(); b.State().Node(g.node.Broker().NodeID()) != nil {
		testwait.Until(t, "node4 is gone", func() bool { return !b.Cluster().Reachable(g.node.Broker().NodeID()) })
		n.must(t, "cluster", "remove", "node4", "--force", "--yes")
	}
}

// goldenDir is absolute, as the test changes the directory.
var goldenDir = func() string {
	dir, err := filepath.Abs(filepath.Join("testdata", "golden"))
	if err != nil {
		panic(err)
	}
	return dir
}()

// fileName is the name of the golden file of a command.
func fileName(path string) string {
	if path == "" {
		return "brokerctl.txt"
	}
	return strings.ReplaceAll(path, " ", "-") + ".txt"
}

// prepare makes the objects that the examples speak of.
func (e *examples) prepare(t *testing.T) {
	for _, line := range []string{
		"exchanges declare events --type topic --durable",
		"exchanges declare audit --type fanout --durable --argument alternate-exchange=events",
		"queues declare orders --durable",
		"queues declare orders.dead --durable",
		"bindings declare --source events --destination orders --routing-key order.#",
		"vhosts create old",
		"users create app --password secret --tags management",
		"permissions set app",
		"permissions topic set app --exchange events",
		"policies set limits ^orders$ {\"max-length\":100000} --apply-to queues",
		"policies set cap .* {\"max-length\":1000000} --operator --apply-to queues",
		"parameters set --global cluster_tags {\"region\":\"eu\"}",
		"limits set user app max-channels=200",
		"limits set vhost / max-queues=5000",
	} {
		e.nodes[0].must(t, strings.Fields(line)...)
	}
	e.fixture = filepath.Join(t.TempDir(), "fixture.json")
	e.nodes[0].must(t, "definitions", "export", e.fixture)
}

// reset makes the cluster what prepare made it, and does what the examples of a command need beyond
// that.
func (e *examples) reset(t *testing.T, path string, filled bool) {
	t.Helper()
	n := e.nodes[0]
	for _, other := range e.nodes {
		b := other.node.Broker()
		if s := n.node.Broker().State().Node(b.NodeID()); s.Draining {
			n.must(t, "nodes", "resume", other.name)
		}
	}
	if q := n.node.Broker().State().Queue("/", "orders"); q != nil && (q.Group != 0 || len(q.Former) > 0 || path == "queues books") { // examples have converted, altered or used it
		n.must(t, "queues", "delete", "orders", "--yes")
	}
	if x := n.node.Broker().State().Exchange("/", "events"); x != nil && len(x.Former) > 0 {
		n.must(t, "exchanges", "alter", "events", "--remove", "alternate-exchange", "--forget-former")
	}
	for q := range n.node.Broker().State().Queues() {
		if q.SessionOf() != "" { // a prune spares it
			n.must(t, "queues", "delete", q.Name, "--vhost", q.VHost, "--yes")
		}
	}
	n.must(t, "definitions", "apply", e.fixture, "--prune", "--yes")
	n.must(t, "queues", "purge", "orders", "--yes")
	e.place(t, "orders", n)
	if strings.Contains(path, "rebalance") {
		e.place(t, "orders.dead", n)
	} else {
		e.place(t, "orders.dead", e.nodes[1])
	}
	if replicated.MatchString(path) {
		n.must(t, "queues", "delete", "orders", "--yes")
		n.must(t, "queues", "declare", "orders", "--type", "quorum")
		n.lead(t, "orders")
		if growing.MatchString(path) {
			n.must(t, "queues", "remove-member", "orders", "node3", "--yes")
		}
	}
	if strings.HasPrefix(path, "mqtt ") {
		n.addMeters(t, "/")
	}
	if streaming.MatchString(path) {
		e.addStreams(t, path)
	}
	testwait.Until(t, "node1 leads the metadata", func() bool { // a busy machine may elect another one at any time
		b := n.node.Broker()
		return b.Meta().Leader() == b.NodeID() || runWith("", n.here([]string{"cluster", "transfer-leader", "node1"})...).code == 0
	})
	if e.filled = filled; filled {
		n.must(t, "queues", "publish", "orders", "a pair of shoes", "--persistent", "--header", "customer=7", "--property", "message-id=42")
		n.must(t, "queues", "publish", "orders", "a hat", "--header", "customer=8")
	}
	if strings.Contains(path, "vhost") || strings.Contains(path, "trac") || strings.Contains(path, "definitions") {
		n.must(t, "vhosts", "set", "old", "--protected=false")
		n.must(t, "vhosts", "set", "/", "--tracing=false", "--description=Default virtual host")
	}
	if linked.MatchString(path) {
		e.link(t)
	}
	if strings.HasPrefix(path, "messages ") {
		n.csv(t, "queues publish orders shoes --property message-id=order-17")
		t.Cleanup(func() { n.must(t, "queues", "purge", "orders.dead", "--yes") })
	}
	if strings.HasPrefix(path, "delayed ") {
		n.csv(t, "exchanges declare reminders --type x-delayed-message --argument x-delayed-type=fanout")
		n.csv(t, "queues publish --exchange reminders --body shoes --header x-delay=86400000 --property message-id=order-17")
	}
	if path == "queues pause" {
		t.Cleanup(func() { n.must(t, "queues", "resume", "orders") })
	}
	if path == "queues groups" {
		n.must(t, "policies", "set", "grouped", "^orders$", `{"group-by":"routing-key"}`, "--priority", "99")
	}
	if path == "exchanges convert" {
		n.must(t, "exchanges", "declare", "recent", "--type", "x-recent-history")
	}
	if path == "users create" {
		for _, name := range []string{"app", "watcher"} {
			_ = runWith("", n.here([]string{"users", "delete", name, "--yes"})...)
		}
	}
	if strings.HasPrefix(path, "config ") {
		for _, name := range []string{"prod", "local"} {
			if r := try("config", "set", name, "--address", "broker1:8672", "--user", "admin", "--tls"); r.code != 0 {
				t.Fatal(r.errs)
			}
		}
		if r := try("config", "use", "prod"); r.code != 0 {
			t.Fatal(r.errs)
		}
	}
	n.awaitCounters(t, "orders")
	if err := os.WriteFile("ca.pem", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(e.fixture)
	if err == nil {
		err = os.WriteFile("definitions.json", content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// awaitCounters waits until listings show what a queue holds, if n leads it. A queue answers its
// clients before it updates its counters.
func (n *testNode) awaitCounters(t *testing.T, queue string) {
	t.Helper()
	b := n.node.Broker()
	q := b.State().Queue("/", queue)
	testwait.Until(t, "the counters of "+queue, func() bool {
		holds, err := b.Leaders().Handle(q).Status()
		shown, leads := b.QueueStats(q.ID)
		return !leads || err == nil && shown.Ready == holds.Ready
	})
}

// lead waits until the three copies of a queue are level and n is their leader.
func (n *testNode) lead(t *testing.T, queue string) {
	t.Helper()
	testwait.Until(t, n.name+" leads three level members", func() bool { // a busy machine may elect another one
		return runWith("", n.here([]string{"queues", "transfer-leadership", queue, n.name})...).code == 0 &&
			n.must(t, "queues", "members", queue, "--output", "csv", "--no-headers", "--columns", "voter,level") == strings.Repeat("true,true\n", 3)
	})
}

// addStreams creates the stream or super stream that the examples of a command speak of.
func (e *examples) addStreams(t *testing.T, path string) {
	n := e.nodes[0]
	if strings.Contains(path, "super") {
		n.csv(t, "streams super create invoices --partitions 2 --leader-locator client-local")
		return
	}
	n.csv(t, "streams declare clicks --max-age 7D")
	for _, page := range []string{"/home", "/shoes", "/cart"} {
		n.csv(t, "queues publish clicks "+page)
	}
	n.csv(t, "streams reset-offset clicks billing --to 1")
	n.lead(t, "clicks")
	if path == "add_replica" {
		n.csv(t, "queues remove-member clicks node3")
	}
}

// link starts a shovel and a federation link inside the cluster, until the end of the test.
func (e *examples) link(t *testing.T) {
	n := e.nodes[0]
	n.must(t, "shovels", "set", "archive", `{"src-uri": "amqp://", "src-queue": "orders.dead", "dest-uri": "amqp:///old", "dest-queue": "archive"}`)
	n.must(t, "federation", "set", "origin", `{"uri": "amqp:///old"}`)
	n.must(t, "policies", "set", "federate", "^events$", `{"federation-upstream": "origin"}`)
	for _, command := range []string{"shovels", "federation"} {
		testwait.Until(t, command+" run", func() bool { return strings.Contains(n.must(t, command, "list"), "running") })
	}
	t.Cleanup(func() {
		_ = runWith("", n.here([]string{"shovels", "delete", "archive", "--yes"})...) // the example may have
		n.must(t, "policies", "delete", "federate", "--yes")
		testwait.Until(t, "the links have ended", func() bool { return n.must(t, "connections", "list", "--no-headers") == "" })
	})
}

// place moves a queue to a node, unless it is there.
func (e *examples) place(t *testing.T, queue string, to *testNode) {
	t.Helper()
	n, id := e.nodes[0], to.node.Broker().NodeID()
	if q := n.node.Broker().State().Queue("/", queue); q.Leader != id || q.PinnedLeader != id {
		n.must(t, "queues", "move", queue, "--to", to.name)
	}
}

var pipe = regexp.MustCompile(`^echo (\S+) \| (.*)$`)

// readjust has all nodes do again what their configuration says.
func (e *examples) readjust(t *testing.T) {
	for _, n := range e.nodes {
		n.must(t, "nodes", "adjust", "--refuse-clients=false", "--set", "log.level=info", "--set", "memory.limit=60%", "--set", "store.min_free=0")
	}
}

// example runs a line of an example on a node. CONNECTION in it stands for the name of a
// connection, which another node has, PORT for a port of the node and node1:7672 for where others
// reach node1.
func (e *examples) example(t *testing.T, n *testNode, line string) result {
	t.Helper()
	t.Setenv("BROKERCTL_DATA_DIR", n.dir)
	stdin := ""
	if m := pipe.FindStringSubmatch(line); m != nil {
		stdin, line = m[1]+"\n", m[2]
	}
	// A busy machine may take no sample in the time that the example of top gives it.
	line = strings.Replace(line, "top --for 300ms --interval 100ms", "top --for 4s --interval 1s", 1)
	args, err := split(line)
	if err != nil || args[0] != "brokerctl" {
		t.Fatalf("%s: %v", line, err)
	}
	_, port, _ := net.SplitHostPort(n.amqp)
	words := map[string]string{"PORT": port, "node1:7672": e.nodes[0].clusterAddress()}
	command := strings.Join(args[1:], " ")
	if regexp.MustCompile(`connection|channel|consumer`).MatchString(command) {
		name, closed := e.connect(t, e.nodes[(slices.Index(e.nodes, n)+1)%len(e.nodes)])
		defer closed()
		words["CONNECTION"] = name
	}
	for i := range args {
		if word := words[args[i]]; word != "" {
			args[i] = word
		}
	}
	return runWith(stdin, args[1:]...)
}

// connect opens a connection with a consumer to a node and returns its name.
func (e *examples) connect(t *testing.T, n *testNode) (name string, closed func()) {
	t.Helper()
	conn, err := amqp.DialConfig("amqp://app:secret@"+n.amqp, amqp.Config{Properties: amqp.Table{"connection_name": "shop"}})
	if err != nil {
		t.Fatal(err)
	}
	ch, err := conn.Channel()
	if err == nil {
		_, err = ch.Consume("orders.dead", "cart", false, false, false, false, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	list := func() string {
		return strings.TrimSpace(n.must(t, "connections", "list", "--columns", "name", "--no-headers"))
	}
	testwait.Until(t, "the connection is listed, and no other", func() bool {
		name = list()
		return name != "" && !strings.Contains(name, "\n")
	})
	return name, func() {
		_ = conn.Close()
		testwait.Until(t, "the connection is gone", func() bool { return list() == "" })
	}
}

// split splits a command line as a shell does, which knows single quotes only.
func split(line string) ([]string, error) {
	var args []string
	var b strings.Builder
	word, quoted := false, false
	for _, r := range line {
		switch {
		case r == '\'':
			word, quoted = true, !quoted
		case r == ' ' && !quoted:
			if word {
				args = append(args, b.String())
			}
			b.Reset()
			word = false
		default:
			word = true
			b.WriteRune(r)
		}
	}
	if quoted {
		return nil, fmt.Errorf("a quote is not closed in %s", line)
	}
	if word {
		args = append(args, b.String())
	}
	return args, nil
}

var (
	timeText   = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?Z?`)
	portText   = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	numberText = regexp.MustCompile(`\d+(\.\d+)?`)
	logText    = regexp.MustCompile(`(?m)^TIME\s.*\n`)
	refText    = regexp.MustCompile(`"ref": *"[\w-]+"`)
	hashText   = regexp.MustCompile(`(?m)^[0-9A-Za-z+/]{48}$`)
	// What the nodes of the tests are not told alike, and what depends on the machine.
	ownText   = regexp.MustCompile(`(?m)^(cluster\.join|node\.name)\b.*\n`)
	unitText  = regexp.MustCompile(`\b[KMGT]iB\b`)
	spaceText = regexp.MustCompile(` +`)
	ageText   = regexp.MustCompile(`0m 0s`)
	idText    = regexp.MustCompile(`[0-9a-f]{8,32}`)
	// What numbers depend on the examples before: offsets of messages, ids of queues, bytes of
	// memory.
	askedText    = regexp.MustCompile(`("?\basked"?: *)(true|false)`)
	leaderText   = regexp.MustCompile(`("?\bleader"?: *)(true|false)`)
	awayText     = regexp.MustCompile(`("unreachable_nodes":)\[[^]]*\]`)
	memberText   = regexp.MustCompile(`("?\b(?:offset|id|memory|[a-z_]+_rate)"?: *)\d+(?:\.\d+)?`)
	measuredText = regexp.MustCompile(`(\b(?:oldest_message|wait|ack_time)_ms"?:) *(?:[\d.]+|null|-)?`)
	offsetText   = regexp.MustCompile(`(?m)^ +\d+( {12}orders )`)
)

// normalize replaces what differs between runs, and between the nodes that are asked.
func (e *examples) normalize(path, s string) string {
	for _, n := range e.nodes {
		s = strings.ReplaceAll(s, n.dir, "DIR")
	}
	s = refText.ReplaceAllString(s, `"ref":"REF"`)
	s = hashText.ReplaceAllString(s, "HASH")
	s = askedText.ReplaceAllString(s, "${1}BOOL")
	switch path {
	case "", "status", "nodes show":
		s = leaderText.ReplaceAllString(s, "${1}BOOL")
	case "drain", "nodes drain": // only a slow drain reports its progress
		s = strings.ReplaceAll(s, "queues move to other nodes\n", "")
	case "is_booting", "is_running":
		s = numberText.ReplaceAllString(s, "N")
	case "check_port_listener":
		s = numberText.ReplaceAllString(s, "PORT")
	}
	s = strings.ReplaceAll(s, e.temp, "/tmp/TestExamplesID")
	s = timeText.ReplaceAllString(s, "TIME")
	s = portText.ReplaceAllString(s, "127.0.0.1:PORT")
	s = memberText.ReplaceAllString(s, "${1}0")
	s = measuredText.ReplaceAllString(s, "$1 MS")
	s = offsetText.ReplaceAllString(s, "     0$1")
	if restless.MatchString(path) {
		s = idText.ReplaceAllString(s, "0") // like a number, which may have as many digits
		s = numberText.ReplaceAllString(s, "0")
		s = unitText.ReplaceAllString(s, "B")
		s = spaceText.ReplaceAllString(s, " ")
		s = ageText.ReplaceAllString(s, "0s")
	}
	if path == "top" { // how many samples there are is a matter of time, and who answers in such a short one
		s = awayText.ReplaceAllString(s, "${1}[]")
		lines := strings.Split(s, "\n")
		for i, l := range lines {
			lines[i] = strings.TrimSuffix(l, ",")
		}
		s = strings.Join(slices.Compact(lines), "\n")
	}
	switch path {
	case "logs", "log_tail", "log_tail_stream", "timeline":
		s = logText.ReplaceAllString(s, "")
	case "environment", "nodes environment":
		s = ownText.ReplaceAllString(s, "")
	}
	return s
}
