package main

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/internal/folder"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// startNodes starts a cluster of its own for a test. stop ends it.
func startNodes(t testing.TB, names ...string) (nodes []*testNode, stop func()) {
	t.Helper()
	var seeds []string
	for _, name := range names {
		n := newNode(t, name, seeds...)
		nodes, seeds = append(nodes, n), []string{n.clusterAddress()}
	}
	stop = func() {
		var stopping sync.WaitGroup
		for _, n := range nodes {
			stopping.Go(func() {
				if err := n.stop(); err != nil {
					t.Errorf("%s: %v", n.name, err)
				}
			})
		}
		stopping.Wait()
	}
	t.Cleanup(stop)
	return nodes, stop
}

// channel opens a channel to a virtual host for the time of the test.
func (n *testNode) channel(t *testing.T, vhost string) *amqp.Channel {
	t.Helper()
	conn, err := amqp.DialConfig("amqp://guest:guest@"+n.amqp, amqp.Config{Vhost: vhost})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

// stream is a publisher and a consumer of a queue, whose messages have numbers from 1 on.
type stream struct {
	queue     string
	confirmed atomic.Uint64
	mu        sync.Mutex
	acked     map[uint64]bool
}

func (s *stream) publish(t *testing.T, ch *amqp.Channel, stop <-chan struct{}) {
	if err := ch.Confirm(false); err != nil {
		t.Error(err)
		return
	}
	for next := uint64(1); ; {
		var waiting []*amqp.DeferredConfirmation
		for range 100 {
			body := binary.BigEndian.AppendUint64(make([]byte, 0, 200), next)
			c, err := ch.PublishWithDeferredConfirm("", s.queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body[:200]})
			if err != nil {
				t.Error(err)
				return
			}
			waiting = append(waiting, c)
			next++
		}
		for _, c := range waiting {
			if !c.Wait() {
				t.Errorf("%s: a message was refused", s.queue)
				return
			}
		}
		s.confirmed.Store(next - 1)
		select {
		case <-stop:
			return
		case <-time.After(10 * time.Millisecond): // or the fastest queue would starve the others
		}
	}
}

// consume acknowledges two messages of three; the third it keeps until it ends.
func (s *stream) consume(t *testing.T, ch *amqp.Channel) {
	if err := ch.Qos(300, 0, false); err != nil {
		t.Error(err)
		return
	}
	deliveries, err := ch.Consume(s.queue, "", false, false, false, false, nil)
	if err != nil {
		t.Error(err)
		return
	}
	for d := range deliveries {
		if id := binary.BigEndian.Uint64(d.Body); id%3 > 0 || id > 600 {
			s.mu.Lock()
			s.acked[id] = true
			s.mu.Unlock()
			if err := d.Ack(false); err != nil {
				return
			}
		}
	}
}

// TestBackupUnderLoad saves a cluster of three nodes while clients use it, destroys it, and
// restores the backup into another one.
func TestBackupUnderLoad(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	nodes, stopNodes := startNodes(t, "a1", "a2", "a3")
	var streams []*stream
	stop := make(chan struct{})
	var publishing, consuming sync.WaitGroup
	var consumers []*amqp.Channel
	for i, n := range nodes {
		s := &stream{queue: fmt.Sprintf("work%d", i), acked: make(map[uint64]bool)}
		streams = append(streams, s)
		ch := n.channel(t, "/")
		args := amqp.Table{}
		if i == 2 {
			args["x-queue-type"] = "quorum"
		}
		if _, err := ch.QueueDeclare(s.queue, true, false, false, false, args); err != nil {
			t.Fatal(err)
		}
		other := nodes[(i+1)%len(nodes)].channel(t, "/")
		consumers = append(consumers, other)
		publishing.Go(func() { s.publish(t, ch, stop) })
		consuming.Go(func() { s.consume(t, other) })
	}
	before := make([]uint64, len(streams))
	testwait.Until(t, "messages", func() bool {
		for i, s := range streams {
			before[i] = s.confirmed.Load()
		}
		return slices.Min(before) >= 2000
	})
	dir := filepath.Join(testdir.New(t), "backup")
	t.Log(nodes[1].must(t, "backup", "create", dir))
	close(stop)
	publishing.Wait()
	for _, ch := range consumers {
		_ = ch.Close()
	}
	consuming.Wait()
	stopNodes()

	nodes, _ = startNodes(t, "b1", "b2", "b3")
	t.Log(nodes[2].must(t, "backup", "restore", dir))
	for i, s := range streams {
		there := make(map[uint64]bool)
		last := uint64(0)
		ch := nodes[0].channel(t, "/")
		// Read up to a marker, because a declare counts no messages during an election.
		if err := ch.Publish("", s.queue, false, false, amqp.Publishing{Type: "end"}); err != nil {
			t.Fatal(err)
		}
		deliveries, err := ch.Consume(s.queue, "", true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		for {
			var d amqp.Delivery
			select {
			case d = <-deliveries:
			case <-time.After(testwait.Patience):
			}
			if d.Type == "end" {
				break
			}
			if d.Body == nil {
				t.Fatalf("%s: no end marker after %d messages", s.queue, len(there))
			}
			id := binary.BigEndian.Uint64(d.Body)
			if id <= last {
				t.Fatalf("%s: %d comes after %d", s.queue, id, last)
			}
			if id%3 == 0 && id <= 600 && !d.Redelivered {
				t.Errorf("%s: %d was with a consumer, and does not count as redelivered", s.queue, id)
			}
			last, there[id] = id, true
		}
		missing := 0
		for id := uint64(1); id <= before[i]; id++ {
			if !there[id] && !s.acked[id] {
				missing++
			}
		}
		if missing > 0 || len(there) == 0 {
			t.Errorf("%s: %d of %d messages confirmed before the backup are missing, %d are there", s.queue, missing, before[i], len(there))
		}
	}
}

// TestBackupKeepsMessagesAsTheyWere restores a virtual host beside itself and compares everything
// that can be seen of the messages.
func TestBackupKeepsMessagesAsTheyWere(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	nodes, _ := startNodes(t, "node")
	n := nodes[0]
	n.must(t, "vhosts", "create", "shop", "--merge-policies", "--description", "what we sell")
	n.must(t, "permissions", "set", "guest", "--vhost", "shop")
	ch := n.channel(t, "shop")
	declare := func(name string, args amqp.Table) {
		if _, err := ch.QueueDeclare(name, true, false, false, false, args); err != nil {
			t.Fatal(err)
		}
	}
	publish := func(exchange, key string, p amqp.Publishing) {
		if err := ch.Publish(exchange, key, false, false, p); err != nil {
			t.Fatal(err)
		}
	}
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	declare("plain", amqp.Table{"x-delivery-limit": int64(10)})
	declare("ranked", amqp.Table{"x-max-priority": int64(5)})
	declare("full", amqp.Table{"x-max-length": int64(3), "x-overflow": "reject-publish"})
	declare("late", nil)
	if err := ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "direct"}); err != nil {
		t.Fatal(err)
	}
	n.must(t, "exchanges", "declare", "past", "--vhost", "shop", "--type", "x-recent-history", "--argument", "x-queue-type=quorum")
	kept, err := ch.PublishWithDeferredConfirm("past", "", false, false, amqp.Publishing{Body: []byte("history")})
	if err != nil || !kept.Wait() {
		t.Fatalf("the history has not confirmed: %v", err)
	}
	if err := ch.QueueBind("late", "late", "later", false, nil); err != nil {
		t.Fatal(err)
	}
	for i := range 40 {
		p := amqp.Publishing{DeliveryMode: uint8(1 + i%2), Priority: uint8(i % 7), CorrelationId: fmt.Sprint(i), MessageId: "m", ContentType: "text/plain",
			Headers: amqp.Table{"n": int64(i), "deep": amqp.Table{"list": []any{"a", int64(1)}}}, Body: []byte(fmt.Sprintf("message %d", i))}
		if i%5 == 0 {
			p.Expiration = "600000"
		}
		if i == 7 {
			p.Body = bytes.Repeat([]byte("large"), 1<<18)
		}
		publish("", "plain", p)
		publish("", "ranked", p)
		publish("", "full", p)
	}
	publish("later", "late", amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-delay": int64(2000)}, Body: []byte("waited")})
	if _, err := ch.QueueDeclarePassive("plain", true, false, false, false, nil); err != nil { // all have arrived
		t.Fatal(err)
	}
	n.must(t, "queues", "get", "plain", "--vhost", "shop", "--count", "3") // requeued
	if _, ok, err := ch.Get("plain", false); err != nil || !ok {           // with a client during the backup
		t.Fatal(ok, err)
	}

	dir := filepath.Join(testdir.New(t), "backup")
	const four = "4 queues with " // what waits in the exchange is in the backup, too, but that is no queue
	if said := n.must(t, "backup", "create", dir, "--vhost", "shop"); !strings.Contains(said, "saved "+four) {
		t.Errorf("create: %s", said)
	}
	if said := n.must(t, "backup", "verify", dir); !strings.Contains(said, four) {
		t.Errorf("verify: %s", said)
	}
	if _, err := os.Stat(filepath.Join(dir, "SHA256SUMS")); err != nil {
		t.Fatal(err)
	}
	_ = ch.Close() // gives the message back
	if said := n.must(t, "backup", "restore", dir, "--as", "copy"); !strings.Contains(said, "restored "+four) {
		t.Errorf("restore: %s", said)
	}
	if v := n.must(t, "vhosts", "show", "copy", "--output", "json"); !strings.Contains(v, `"merge_policies": true`) || !strings.Contains(v, "what we sell") {
		t.Errorf("the vhost has lost its settings: %s", v)
	}
	for _, q := range []string{"plain", "ranked", "full"} {
		was, is := n.peekAll(t, "shop", q), n.peekAll(t, "copy", q)
		if len(was) == 0 || len(was) != len(is) {
			t.Errorf("%s: %d messages were there, %d are restored", q, len(was), len(is))
			continue
		}
		for i := range was {
			for _, time := range []string{"expires", "enqueued"} {
				if (was[i][time] == nil) != (is[i][time] == nil) {
					t.Errorf("%s, message %d: %s was %v, is %v", q, i, time, was[i][time], is[i][time])
				}
				delete(was[i], time)
				delete(is[i], time)
			}
			if q == "plain" && i == 0 { // that it came back from a client is newer than the backup
				was[i]["delivery_count"] = was[i]["delivery_count"].(float64) - 1
			}
			if a, b := fmt.Sprint(was[i]), fmt.Sprint(is[i]); a != b {
				t.Errorf("%s, message %d was\n%.500s\nis\n%.500s", q, i, a, b)
			}
		}
	}
	// If it fell due during the backup, both the exchange and the queue have saved it.
	testwait.Until(t, "the delayed message", func() bool { return len(n.peekAll(t, "copy", "late")) >= 1 })
	b := n.node.Broker()
	past := b.State().AnyQueue("copy", "amq.history.past")
	if s, err := b.Leaders().Handle(past).Status(); past.Group == 0 || s.Ready != 1 {
		t.Errorf("the restored history has group %d and %d messages, want a group and 1: %v", past.Group, s.Ready, err)
	}

	n.must(t, "vhosts", "create", "taken")
	if r := runWith("", n.here([]string{"backup", "restore", dir, "--as", "taken"})...); r.code != client.ExitCannotCreate {
		t.Errorf("restored over a virtual host that is there: %+v", r)
	}
}

func (n *testNode) peekAll(t *testing.T, vhost, queue string) (list []map[string]any) {
	t.Helper()
	out := n.must(t, "queues", "peek", queue, "--vhost", vhost, "--count", "1000", "--output", "json", "--columns",
		"exchange,routing_key,redelivered,delivery_count,priority,enqueued,expires,properties,body_size,body")
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return list
}

// TestBackupSeries makes backups one after another, each of which needs none of those before.
func TestBackupSeries(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	nodes, _ := startNodes(t, "node")
	n := nodes[0]
	ch := n.channel(t, "/")
	if _, err := ch.QueueDeclare("orders", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	next := 0
	publish := func(count int) {
		for range count {
			next++
			c, err := ch.PublishWithDeferredConfirm("", "orders", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(fmt.Sprint(next))})
			if err != nil || !c.Wait() {
				t.Fatal("not confirmed", err)
			}
		}
	}
	series := filepath.Join(testdir.New(t), "series")
	publish(500)
	n.must(t, "backup", "create", series, "--keep", "2")
	for range 100 {
		if _, _, err := ch.Get("orders", true); err != nil {
			t.Fatal(err)
		}
	}
	publish(50)
	n.must(t, "backup", "create", series, "--keep", "2")
	publish(50)
	n.must(t, "backup", "create", series, "--keep", "2")
	kept, err := os.ReadDir(series)
	if err != nil || len(kept) != 2 {
		t.Fatalf("%d backups are kept, %v", len(kept), err)
	}
	last := filepath.Join(series, kept[1].Name())
	if files, err := os.ReadDir(filepath.Join(last, "messages")); err != nil || len(files) != 3 {
		t.Errorf("the last backup has %d files of messages, want one of each: %v", len(files), err)
	}
	if err := os.RemoveAll(filepath.Join(series, kept[0].Name())); err != nil {
		t.Fatal(err)
	}
	if out := n.must(t, "backup", "verify", series); !strings.Contains(out, last) {
		t.Errorf("of the series another backup than %s was verified: %s", last, out)
	}
	n.must(t, "backup", "restore", series, "--vhost", "/", "--as", "copy")
	messages := n.peekAll(t, "copy", "orders")
	if len(messages) != 500 {
		t.Fatalf("%d messages, want 500", len(messages))
	}
	for i, m := range messages {
		if want := fmt.Sprint(i + 101); m["body"] != want {
			t.Fatalf("message %d is %v, want %s", i, m["body"], want)
		}
	}

	files, err := folder.Match(filepath.Join(last, "messages"), "*")
	if err != nil {
		t.Fatal(err)
	}
	for i, damage := range []func(string) error{func(name string) error { return os.Truncate(name, 10) }, os.Remove} {
		if err := damage(files[0]); err != nil {
			t.Fatal(err)
		}
		n.must(t, "backup", "create", series, "--keep", "1")
		if kept, err = os.ReadDir(series); err != nil || len(kept) != 1 {
			t.Fatalf("%d backups are kept, %v", len(kept), err)
		}
		last = filepath.Join(series, kept[0].Name())
		n.must(t, "backup", "verify", last)
		if files, err = folder.Match(filepath.Join(last, "messages"), "*"); err != nil || len(files) != 1 {
			t.Errorf("after damage %d the backup has the files %q, want a new one: %v", i, files, err)
		}
	}
}

// TestBackupDamage changes a backup in every way that a disk or a person does, and wants the damage
// named.
func TestBackupDamage(t *testing.T) {
	t.Parallel()
	nodes, _ := startNodes(t, "node")
	n := nodes[0]
	n.must(t, "queues", "declare", "orders")
	ch := n.channel(t, "/")
	if err := ch.Publish("", "orders", false, false, amqp.Publishing{Body: []byte("one")}); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the message", func() bool { return len(n.peekAll(t, "/", "orders")) == 1 })
	r := runWith("", n.here([]string{"backup", "create", "-"})...)
	if r.code != 0 {
		t.Fatalf("%+v", r)
	}
	change := func(name string, edit func([]byte) []byte) func(string) error {
		return func(dir string) error {
			file := filepath.Join(dir, name)
			data, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			return os.WriteFile(file, edit(data), 0o600)
		}
	}
	flip := func(b []byte) []byte { b[len(b)/2] ^= 1; return b }
	for _, c := range []struct {
		name, says string
		damage     func(dir string) error
	}{
		{"nothing", "is whole", func(string) error { return nil }},
		{"messages", "messages/", func(dir string) error {
			files, err := folder.Match(filepath.Join(dir, "messages"), "*")
			return errors.Join(err, change(files[0][len(dir):], flip)(dir))
		}},
		{"messages missing", "is missing", func(dir string) error { return os.RemoveAll(filepath.Join(dir, "messages")) }},
		{"definitions", "definitions.json", change("definitions.json", flip)},
		{"queues cut off", "queues.jsonl", change("queues.jsonl", func(b []byte) []byte { return b[:len(b)/2] })},
		{"info", "backup.json", change("backup.json", flip)},
		{"not finished", "was not finished", func(dir string) error { return os.Remove(filepath.Join(dir, "SHA256SUMS")) }},
		{"sums", "is no checksum", change("SHA256SUMS", func(b []byte) []byte { return b[10:] })},
		{"a sum missing", "does not name messages/", change("SHA256SUMS", func(b []byte) []byte {
			return []byte(strings.Join(slices.DeleteFunc(strings.SplitAfter(string(b), "\n"), func(l string) bool { return strings.Contains(l, "messages/") }), ""))
		})},
		{"newer", "use a newer one", func(dir string) error {
			old, err := os.ReadFile(filepath.Join(dir, "backup.json"))
			if err != nil {
				return err
			}
			next := bytes.Replace(old, []byte(`"format": 1`), []byte(`"format": 9`), 1)
			return errors.Join(os.WriteFile(filepath.Join(dir, "backup.json"), next, 0o600), change("SHA256SUMS", func(b []byte) []byte {
				return bytes.Replace(b, sumOf(old), sumOf(next), 1)
			})(dir))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := testdir.New(t)
			untar(t, r.out, dir)
			if err := c.damage(dir); err != nil {
				t.Fatal(err)
			}
			verified := runWith("", "backup", "verify", dir)
			if whole := c.name == "nothing"; whole != (verified.code == 0) || !strings.Contains(verified.out+verified.errs, c.says) {
				t.Errorf("%+v, want %q", verified, c.says)
			} else if !whole {
				restored := runWith("", n.here([]string{"backup", "restore", dir, "--vhost", "/", "--as", "copy"})...)
				if restored.code != verified.code || restored.errs != verified.errs {
					t.Errorf("restore says %+v, verify %+v", restored, verified)
				}
			}
		})
	}
	if strings.Contains(n.must(t, "vhosts", "list"), "copy") {
		t.Error("something of a damaged backup was restored")
	}
	dir := testdir.New(t)
	untar(t, r.out, dir)
	if r := runWith("", n.here([]string{"backup", "restore", dir})...); r.code != client.ExitData || !strings.Contains(r.errs, "not empty") {
		t.Errorf("a whole backup into a cluster that is in use: %+v", r)
	}
}

func sumOf(b []byte) []byte { return fmt.Appendf(nil, "%x", sha256.Sum256(b)) }

func untar(t *testing.T, data, dir string) {
	t.Helper()
	for r := tar.NewReader(strings.NewReader(data)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, h.Name)
		content, err := io.ReadAll(r)
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestBackupRate wants a limit to be kept: what it lets through in the time until the test gives up
// is less than there is.
func TestBackupRate(t *testing.T) {
	t.Parallel()
	nodes, _ := startNodes(t, "node")
	n := nodes[0]
	n.must(t, "queues", "declare", "orders")
	ch := n.channel(t, "/")
	for range 64 {
		if err := ch.Publish("", "orders", false, false, amqp.Publishing{Body: make([]byte, 64<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := ch.QueueDeclarePassive("orders", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	dir := filepath.Join(testdir.New(t), "backup")
	var out, errs bytes.Buffer
	if code := run(ctx, append([]string{"brokerctl"}, n.here([]string{"backup", "create", dir, "--rate", "1MiB"})...), nil, &out, &errs); code == 0 {
		t.Errorf("4 MiB came in half a second: %s", out.String())
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("something is left of a backup that was given up: %v", err)
	}
}

// A restore keeps dead letters and delayed retries from consumers. The letters reach their target
// in the order of their deaths, behind what it had.
func TestBackupKeepsHeldMessages(t *testing.T) {
	t.Parallel()
	nodes, _ := startNodes(t, "node")
	n := nodes[0]
	ch := n.channel(t, "/")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fill := func(name string, args amqp.Table, bodies ...string) {
		args["x-queue-type"], args["x-overflow"] = "quorum", "reject-publish"
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		check(err)
		for _, body := range bodies {
			c, err := ch.PublishWithDeferredConfirm("", name, false, false, amqp.Publishing{Body: []byte(body)})
			check(err)
			c.Wait()
		}
	}
	get := func(name, want string) (d amqp.Delivery) {
		t.Helper()
		testwait.Until(t, want, func() (ok bool) {
			var err error
			d, ok, err = ch.Get(name, false)
			check(err)
			return ok
		})
		if string(d.Body) != want {
			t.Fatalf("got %q from %s, want %q", d.Body, name, want)
		}
		return d
	}
	check(ch.Confirm(false))
	fill("target", amqp.Table{"x-max-length": 1}, "resident")
	fill("source", amqp.Table{"x-dead-letter-strategy": "at-least-once", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target",
		"x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000}, "second", "delayed", "first", "live")
	second, delayed, first := get("source", "second"), get("source", "delayed"), get("source", "first")
	check(first.Reject(false))
	check(delayed.Reject(true))
	check(second.Reject(false))
	get("source", "live") // behind the rejections
	fill("counted", amqp.Table{}, "again")
	check(get("counted", "again").Reject(true))
	check(get("counted", "again").Nack(false, true))
	get("counted", "again")
	dir := filepath.Join(t.TempDir(), "backup")
	n.must(t, "backup", "create", dir, "--vhost", "/")
	n.must(t, "backup", "restore", dir, "--as", "copy")
	n.must(t, "permissions", "set", "guest", "--vhost", "copy")
	ch = n.channel(t, "copy")
	get("source", "live")
	if n := get("counted", "again").Headers["x-delivery-count"]; n != int64(2) {
		t.Errorf("x-delivery-count is %v after the restore, want 2", n)
	}
	for _, want := range []string{"resident", "first", "second"} {
		get("target", want)
	}
}
