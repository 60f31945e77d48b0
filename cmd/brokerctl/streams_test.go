package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/amqp/block"
	streams "github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// csv runs a command line that has to work, and returns its rows separated by spaces.
func (n *testNode) csv(t *testing.T, line string) string {
	t.Helper()
	return strings.Join(strings.Fields(n.must(t, strings.Fields(line+" --output csv --no-headers --yes")...)), " ")
}

// awaitLeaders waits until all streams have stats. A declaration waits only a few seconds.
func (n *testNode) awaitLeaders(t *testing.T) {
	t.Helper()
	testwait.Until(t, "all streams have a leader", func() bool {
		return !strings.Contains(n.csv(t, "streams list --all-vhosts --columns state"), "down")
	})
}

// prints takes command lines and the rows that each must print, in turn.
func (n *testNode) prints(t *testing.T, pairs ...string) {
	t.Helper()
	n.awaitLeaders(t)
	for i := 0; i < len(pairs); i += 2 {
		if got := n.csv(t, pairs[i]); got != pairs[i+1] {
			t.Errorf("%s:\n got %.300s\nwant %.300s", pairs[i], got, pairs[i+1])
		}
	}
}

// says waits until a command line prints text, whatever its exit code.
func (n *testNode) says(t *testing.T, line, text string) {
	t.Helper()
	testwait.Until(t, line+" says "+text, func() bool {
		r := runWith("", n.here(strings.Fields(line))...)
		return strings.Contains(r.out+r.errs, text)
	})
}

// seed appends one packed record, as the stream protocol's publisher "feed" would have some time ago.
func (n *testNode) seed(t *testing.T, name string, age time.Duration, first uint64, bodies ...string) {
	t.Helper()
	var packer streams.Packer
	for _, body := range bodies {
		m := wire10.AppendData(nil, []byte(body))
		packer.Add(streams.Entry{Wire: append(binary.BigEndian.AppendUint32(nil, uint32(len(m))), m...)})
	}
	r, b := packer.Record(), n.node.Broker()
	r.Arrived, r.RoutingKey = time.Now().Add(-age).UnixMilli(), []byte(name)
	if _, err := b.CallStream(b.State().Queue("/", name), streams.Request{Op: streams.OpRestore,
		Runs:       []streams.Run{{First: first, Count: 1, Records: block.AppendRecord(nil, &r)}},
		Publishers: []streams.Named{{Name: "feed", Value: first + uint64(len(bodies))}}}); err != nil {
		t.Fatal(err)
	}
}

// TestStreamsManual types the commands of the manual, and compares the output that it shows.
func TestStreamsManual(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	manual, err := os.ReadFile(filepath.Join(goldenDir, "../../../../docs/streams.md"))
	if err != nil {
		t.Fatal(err)
	}
	nodes, _ := startNodes(t, "node1", "node2", "node3")
	steps := regexp.MustCompile("(?m)^    brokerctl (.*)\n(?:\n```output\n([^`]*)```)?").FindAllStringSubmatch(string(manual), -1)
	if len(steps) < 10 {
		t.Fatalf("found only %d commands", len(steps))
	}
	for i, step := range steps {
		args, err := split(step[1])
		if err != nil {
			t.Fatal(err)
		}
		n := nodes[i%len(nodes)]
		n.awaitLeaders(t)
		if got := n.must(t, args...); step[2] != "" && got != step[2] {
			t.Errorf("%s prints\n%s\nthe manual shows\n%s", step[1], got, step[2])
		}
	}
}

func TestStreamsThroughAFollower(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	nodes, _ := startNodes(t, "node1", "node2")
	leader := newNode(t, "node3", nodes[0].clusterAddress())
	leader.csv(t, "streams declare log --max-age 100h")
	leader.csv(t, "streams declare endless")
	leader.csv(t, "queues declare plain")
	leader.lead(t, "log")
	n := nodes[0]
	n.seed(t, "log", 95*time.Hour, 0, "a", "b", "c")
	n.seed(t, "log", time.Hour, 3, "d", "e")
	n.csv(t, "queues publish log f")
	n.csv(t, "queues publish endless x")
	n.csv(t, "streams reset-offset log slow --to first")
	n.says(t, "streams trim log --before 2h --dry-run", "would delete 3 messages")
	const tail = "streams tail log --columns body --from "
	n.prints(t,
		"streams list --columns name,messages,max_age", "endless,1, log,6,100h",
		"list_queues name type messages", "endless,stream,1 log,stream,6 plain,classic,0",
		tail+"first", "a b c d e f", tail+"-100", "a b c d e f", tail+"-2", "e f", tail+"last", "f", tail+"next", "",
		tail+"1 --count 2", "b c", tail+"2h", "d e f", tail+"first --body e", "e",
		tail+time.Now().Add(-30*time.Minute).Format(time.RFC3339), "f",
		"queues peek log --from tail --count 3 --columns offset,body", "5,f 4,e 3,d",
		"list_stream_tracking log", "offset,slow,-1 writer,feed,5",
		"list_stream_tracking log --writer", "writer,feed,5",
		"streams lag", "log,/,slow,stored,0,6,0")
	n.says(t, "doctor", "stream 'endless' has no retention")
	n.says(t, "doctor", "stream 'log' is about to delete messages that consumer 'slow'")
	if r := runWith("", n.here([]string{"doctor"})...); strings.Contains(r.out, "no consumer") || strings.Contains(r.out, "'log' has no retention") {
		t.Errorf("doctor has a false finding:\n%s", r.out)
	}
	for line, reason := range map[string]string{
		"streams trim log --before 7":                 "at most the stream's next offset, 6",
		"streams trim log --before soon":              "want first, last, next",
		"streams trim plain --before next":            "not a stream",
		"streams delete plain":                        "not a stream",
		"streams delete-offset log unknown":           "no stored offset",
		"streams super delete amq.direct":             "no super stream",
		"streams super create plain --partitions 0":   "partitions",
		"streams declare bad --max-age soon":          "x-max-age",
		"reset_offset --stream log --reference other": "no stored offset",
		"queues delete log --if-empty":                "not empty",
		"queues purge log":                            "not supported",
		"queues get log":                              "not supported",
		"queues redrive log":                          "not supported",
		"queues redrive log --message-id=":            "is empty",
		"queues redrive log --key=":                   "is empty",
		"queues redrive log --header=":                "--header",
		"queues convert log":                          "cannot be converted",
	} {
		if r := runWith("", n.here(strings.Fields(line+" --yes"))...); r.code == 0 || !strings.Contains(r.errs, reason) {
			t.Errorf("%s: exit code %d, %q; want a refusal with %q", line, r.code, r.errs, reason)
		}
	}
	n.csv(t, "streams trim log --before 2")
	n.prints(t, tail+"0", "c d e f", "streams offsets log --columns consumer,lag,missed", "slow,4,2")
	n.says(t, "doctor", "has deleted messages that consumer 'slow'")

	n.csv(t, "streams reset-offset log slow --to 4")
	ch := n.channel(t, "/")
	if err := ch.Qos(1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("log", "slow", false, false, false, false, amqp.Table{"x-stream-automatic-offset-tracking": true})
	if err != nil {
		t.Fatal(err)
	}
	var d amqp.Delivery
	testwait.Returned(t, "a delivery", func() { d = <-deliveries })
	if string(d.Body) != "e" {
		t.Errorf("after the reset the consumer got %q, want e", d.Body)
	}
	n.says(t, "streams lag log --output csv", "log,/,slow,connected,")
	if err := ch.Close(); err != nil {
		t.Fatal(err)
	}

	followed := make(chan result, 1)
	go func() { followed <- runWith("", n.here(strings.Fields(tail+"5 --follow --count 2 --no-headers"))...) }()
	if err := leader.stop(); err != nil {
		t.Fatal(err)
	}
	n.says(t, "streams list --output csv --columns name,messages,lag", "endless,1,0\nlog,4,2\n")
	n.says(t, "doctor", "member of 2 streams")
	n.csv(t, "queues publish log g")
	if r := <-followed; r.out != "f\ng\n" {
		t.Errorf("tail across the loss of the leader: %+v", r)
	}
}

func TestBackupOfStreams(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	nodes, _ := startNodes(t, "node1", "node2", "node3")
	names := []string{"log", "emptied", "unused"}
	for _, name := range names {
		nodes[0].csv(t, "streams declare "+name)
	}
	n, dir := nodes[1], t.TempDir()
	n.csv(t, "add_super_stream sales --binding-keys us,eu --max-age P1DT1S --max-length-bytes 2gb")
	n.seed(t, "log", 48*time.Hour, 100, "a", "b", "c")
	for i := range uint64(12) { // several requests in each direction
		n.seed(t, "log", time.Hour, 103+2*i, fmt.Sprint(i), strings.Repeat("x", 200_000))
	}
	n.seed(t, "emptied", 0, 0, "a", "b")
	n.csv(t, "streams trim emptied --before next")
	n.csv(t, "backup create "+dir+"/base")

	n.csv(t, "streams trim log --before 101") // within a record of the base
	n.csv(t, "queues publish log new --header k=v")
	n.csv(t, "streams reset-offset log billing --to 110")
	nodes[2].lead(t, "log")
	n.csv(t, "backup create "+dir+"/next --since "+dir+"/base")
	b, err := backup.Open(dir + "/next")
	if err != nil {
		t.Fatal(err)
	}
	err = b.Queues(func(q *backup.Queue) error {
		if q.Name == "log" && (len(q.Parts) != 2 || q.Parts[1].First != 127) {
			t.Errorf("parts of the incremental backup: %+v, want only offset 127 to be new", q.Parts)
		}
		return nil
	})
	if err != nil || b.Info.Format != 3 || b.Info.Messages != 27 {
		t.Fatalf("got %+v, %v; want format 3 with 27 messages", b.Info, err)
	}

	alone, _ := startNodes(t, "alone")
	alone[0].csv(t, "backup restore "+dir+"/next")
	n.csv(t, "backup restore "+dir+"/next --vhost / --as copy")
	for _, line := range []string{
		"streams list --columns name,first_offset,next_offset,first_time,last_time,max_age,max_length_bytes",
		"streams tail log --from first --body-bytes 1000000 --columns offset,enqueued,routing_key,properties,body",
		"list_stream_tracking log", "list_stream_tracking emptied", "streams super list --columns name,partitions",
	} {
		n.awaitLeaders(t)
		want := n.csv(t, line)
		alone[0].prints(t, line, want)
		n.prints(t, line+" --vhost copy", want)
	}
	alone[0].csv(t, "queues publish emptied c")
	alone[0].prints(t, "streams tail emptied --columns offset,body", "2,c",
		"streams super list --columns partitions", `"sales-us,sales-eu"`,
		"streams list --prefix sales-eu --columns max_age,max_length_bytes", "86401s,2000000000")
}

// A restore causes events. They must follow the saved messages of a stream that collects events.
func TestStreamsAreRestoredBeforeTheirBindings(t *testing.T) {
	t.Parallel()
	source, _ := startNodes(t, "source")
	n, dir := source[0], filepath.Join(t.TempDir(), "backup")
	n.csv(t, "streams declare audit")
	n.csv(t, "queues publish audit saved")
	n.csv(t, "bindings declare --source amq.rabbitmq.event --destination audit --routing-key #")
	n.csv(t, "bindings declare --source amq.topic --destination audit --routing-key #")
	n.csv(t, "backup create "+dir)
	target, _ := startNodes(t, "target")
	target[0].csv(t, "backup restore "+dir)
	target[0].prints(t, "streams tail audit --from first --count 1 --columns offset,body", "0,saved")
	target[0].csv(t, "vhosts create later")
	target[0].says(t, "streams tail audit --from first", "vhost.created")
}
