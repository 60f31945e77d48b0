package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// restore restores a backup, which must give the warning, or none if that is empty.
func (n *testNode) restore(t *testing.T, warning string, args ...string) {
	t.Helper()
	r := runWith("", n.here(append([]string{"backup", "restore"}, args...))...)
	if r.code != 0 {
		t.Fatalf("restore: %.2000s", r.errs)
	}
	if !strings.Contains(r.errs, warning) || warning == "" && strings.Contains(strings.ToLower(r.errs), "warning") {
		t.Errorf("the restore says %q, want the warning %q", r.errs, warning)
	}
}

// The metadata gets what earlier releases accepted, and today's checks refuse.
func TestBackupHoldsDefinitionsBeyondTheLimits(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	nodes, _ := startNodes(t, "source")
	source := nodes[0]
	nodes, _ = startNodes(t, "target")
	target := nodes[0]
	propose := func(c meta.Command) {
		t.Helper()
		_, err := source.node.Broker().Meta().Propose(t.Context(), c)
		testmust.Succeed(t, err)
	}
	values := map[string]string{
		"wide":     "[" + strings.Repeat("1,", wire.MaxRequestValues) + "1]",
		"long":     `"` + strings.Repeat("x", wire.MaxTableLen) + `"`,
		"deep":     strings.Repeat("[", 500) + strings.Repeat("]", 500),
		"repeated": `{"a":1,"a":2}`,
		"halved":   `"\ud800"`,
	}
	for name, value := range values {
		propose(meta.PutParameter{Parameter: meta.Parameter{Name: name, Value: []byte(value)}})
	}
	values["repeated"], values["halved"] = `{"a":2}`, "\"\ufffd\"" // as all readers of JSON take them
	pattern := strings.Repeat("x", 70_000)
	propose(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "long", Pattern: pattern, ApplyTo: "queues", Definition: []byte(`{"max-length":1}`)}})
	deep := wire.Int64(1)
	for range wire.MaxDepth - 1 {
		deep = wire.ArrayValue(deep)
	}
	tables := map[string]wire.Table{
		"wide":  {{Name: "list", Value: wire.ArrayValue(slices.Repeat([]wire.Value{{Kind: wire.KindInt8, Int: 1}}, meta.MaxCommandLen/8)...)}},
		"deep":  {{Name: "list", Value: deep}},
		"wrong": {{Name: "x-dispatch", Value: wire.String("mine")}, {Name: "x-group-by", Value: wire.Int64(1)}},
	}
	for name, table := range tables {
		propose(meta.DeclareQueue{Queue: meta.Queue{VHost: "/", Name: name, Type: meta.TypeClassic, Durable: true,
			Arguments: table.Encode(), Leader: source.node.Broker().NodeID()}})
	}

	dir := filepath.Join(t.TempDir(), "backup")
	source.must(t, "backup", "create", dir)
	if r := runWith("", target.here([]string{"definitions", "import", filepath.Join(dir, "definitions.json")})...); !strings.Contains(r.errs, "nested deeper") {
		t.Fatalf("an import of the same file: %+v, want a refusal", r)
	}
	target.restore(t, "x-group-by", dir)
	s := target.node.Broker().State()
	for name, want := range values {
		if p := s.Parameter("", "", name); p == nil || string(p.Value) != want {
			t.Errorf("parameter %s is not restored as %.40s", name, want)
		}
	}
	if p := s.Policy("/", "long", false); p == nil || p.Pattern != pattern {
		t.Error("the policy is not restored")
	}
	for name, want := range tables {
		got, err := wire.ParseTable(s.Queue("/", name).Arguments)
		testmust.Succeed(t, err)
		if got = slices.DeleteFunc(got, func(f wire.Field) bool { return f.Name == "x-queue-type" }); definitions.SortedJSON(got) != definitions.SortedJSON(want) {
			t.Errorf("the arguments of queue %s have changed", name)
		}
	}
	target.must(t, "parameters", "list", "--global")
	target.must(t, "policies", "list")
	target.must(t, "queues", "list")
}

// shop is a vhost that a test fills, and then restores under another name.
type shop struct {
	*testing.T
	node *testNode
	stop func()
	ch   *amqp.Channel
}

func openShop(t *testing.T) *shop {
	nodes, stop := startNodes(t, "node")
	s := &shop{t, nodes[0], stop, nodes[0].channel(t, "/")}
	testmust.Succeed(t, s.ch.Confirm(false))
	return s
}

// restore goes on with a copy of the vhost.
func (s *shop) restore(warning string) {
	dir := filepath.Join(s.TempDir(), "backup")
	s.node.must(s.T, "backup", "create", dir, "--vhost", "/")
	s.node.restore(s.T, warning, dir, "--as", "copy")
	s.node.must(s.T, "permissions", "set", "guest", "--vhost", "copy")
	s.connect()
}

func (s *shop) connect() {
	s.ch = s.node.channel(s.T, "copy")
	testmust.Succeed(s.T, s.ch.Confirm(false))
}

func (s *shop) declare(name string, args amqp.Table) {
	_, err := s.ch.QueueDeclare(name, true, false, false, false, args)
	testmust.Succeed(s.T, err)
}

// publish sends a message for each letter, which is its body and its deduplication key.
func (s *shop) publish(exchange, key, letters string) {
	s.Helper()
	for l := range strings.SplitSeq(letters, "") {
		c, err := s.ch.PublishWithDeferredConfirm(exchange, key, false, false,
			amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(l), Headers: amqp.Table{"x-deduplication-header": l}})
		if testmust.Succeed(s.T, err); !c.Wait() {
			s.Fatalf("%s is refused", l)
		}
	}
}

// take gets as many messages as want has letters. With ack the queue must then be empty.
func (s *shop) take(queue, want string, ack bool) {
	s.Helper()
	got := ""
	for ack || len(got) < len(want) {
		d, ok, err := s.ch.Get(queue, ack)
		if testmust.Succeed(s.T, err); !ok {
			break
		}
		got += string(d.Body)
	}
	if got != want {
		s.Errorf("queue %s had %q, want %q", queue, got, want)
	}
}

func TestRestoreKeepsUnacknowledgedOfFullQueue(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	var names []string
	for _, kind := range []string{"classic", "quorum"} {
		for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
			for _, use := range []string{"-read", "-written"} {
				name := kind + limit + use
				s.declare(name, amqp.Table{"x-queue-type": kind, limit: 3})
				s.publish("", name, "ab")
				s.take(name, "ab", false)
				s.publish("", name, "cde")
				names = append(names, name)
			}
		}
	}
	s.restore("more than its limit")
	for _, name := range names {
		if strings.HasSuffix(name, "-written") {
			s.publish("", name, "f")
			s.take(name, "bcdef", true)
		} else {
			s.take(name, "abcde", true)
		}
		s.publish("", name, "vwxyz")
		s.take(name, "xyz", true)
	}
}

func TestRestoreKeepsDeduplicationKeys(t *testing.T) {
	t.Parallel()
	s := openShop(t)
	kinds := []string{"classic", "quorum"}
	for _, kind := range kinds {
		s.declare(kind+"-held", amqp.Table{"x-queue-type": kind, "x-message-deduplication": true})
		s.declare(kind+"-cached", amqp.Table{"x-queue-type": kind, "x-message-deduplication": true, "x-cache-size": 4})
		s.declare(kind+"-bound", amqp.Table{"x-queue-type": kind})
		testmust.Succeed(t, s.ch.ExchangeDeclare(kind, "fanout", true, false, false, false,
			amqp.Table{"x-queue-type": kind, "x-message-deduplication": true, "x-cache-size": 4, "x-cache-ttl": 3_600_000}))
		testmust.Succeed(t, s.ch.QueueBind(kind+"-bound", "", kind, false, nil))
		s.publish(kind, "", "ab")
		s.take(kind+"-bound", "ab", true)
		for _, name := range []string{kind + "-held", kind + "-cached"} {
			s.publish("", name, "a")
			s.take(name, "a", true)
			s.publish("", name, "b")
		}
	}
	s.restore("")
	for round, next := range []string{"c", "d"} {
		for _, kind := range kinds {
			s.publish(kind, "", "ab"+next)
			s.take(kind+"-bound", next, true)
			s.publish("", kind+"-cached", "ab"+next)
			s.take(kind+"-cached", "b"[round:]+next, true)
			if round == 0 {
				s.publish("", kind+"-held", "ab")
				s.take(kind+"-held", "ba", true)
			}
		}
		if round == 0 {
			s.stop()
			testmust.Succeed(t, s.node.host.Start())
			s.node.node = s.node.host.Node()
			s.connect()
		}
	}
	for _, kind := range kinds { // the oldest key makes room first
		s.publish("", kind+"-cached", "eba")
		s.take(kind+"-cached", "ea", true)
	}
}
