package failover

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

func TestScripts(t *testing.T) {
	for _, file := range must(os.ReadDir("testdata")) {
		t.Run(file.Name(), func(t *testing.T) {
			t.Parallel()
			want := string(must(os.ReadFile(filepath.Join("testdata", file.Name()))))
			testcluster.Run(t, func(t *testing.T) {
				s := &script{t: t, cluster: testcluster.Start(t, 3, testcluster.SyncStore), channels: map[string]*amqp.Channel{}, consumers: map[string]*consumer{}}
				if got := s.play(want); got != want {
					t.Errorf("the transcript differs from the file:\n%s", got)
				}
			})
		})
	}
}

type script struct {
	t         *testing.T
	cluster   *testcluster.Cluster
	channels  map[string]*amqp.Channel // for declares and publishes, by node
	consumers map[string]*consumer
	streams   []string
	out       strings.Builder
}

type consumer struct {
	*amqp.Channel
	deliveries <-chan amqp.Delivery
	last       uint64
}

// play returns the script with the actual output in place of the expected one.
func (s *script) play(text string) string {
	for line := range strings.Lines(text) {
		if strings.ContainsAny(line[:1], ">#\n") {
			s.out.WriteString(line)
		}
		if line[0] != '>' {
			continue
		}
		words := strings.Fields(line[1:])
		err := s.do(words[0], words[1:])
		if e, ok := errors.AsType[*amqp.Error](err); ok {
			s.print("error", e.Code)
		} else if err != nil {
			s.print("error", err)
		}
	}
	return s.out.String()
}

func (s *script) print(words ...any) { fmt.Fprintln(&s.out, words...) }

func (s *script) node(name string) *testcluster.Node { return s.cluster.Nodes[name[1]-'1'] }

func (s *script) do(command string, args []string) error {
	switch command {
	case "declare":
		return s.declare(args[0], args[1], args[2], args[3:])
	case "publish":
		return s.publish(args[0], args[1], args[2:])
	case "consume":
		return s.consume(args[0], args[1], args[2], must(strconv.Atoi(args[3])))
	case "received":
		s.received(s.consumers[args[0]])
	case "ack":
		return s.consumers[args[0]].Ack(s.consumers[args[0]].last, true)
	case "reject":
		return s.consumers[args[0]].Nack(s.consumers[args[0]].last, true, false)
	case "wait":
		time.Sleep(must(time.ParseDuration(args[0])))
	case "after":
		time.AfterFunc(must(time.ParseDuration(args[0])), func() { _ = s.do(args[1], args[2:]) })
	case "within":
		start := time.Now()
		err := s.do(args[1], args[2:])
		if took := time.Since(start); took > must(time.ParseDuration(args[0])) {
			s.print("took", took)
		}
		return err
	default:
		var nodes []*testcluster.Node
		for _, name := range args {
			nodes = append(nodes, s.node(name))
		}
		return s.doToNodes(command, nodes)
	}
	return nil
}

func (s *script) doToNodes(command string, nodes []*testcluster.Node) error {
	switch command {
	case "start":
		return s.cluster.StartAll(nodes...)
	case "stop":
		return nodes[0].Stop()
	case "slow-disk":
		for _, n := range nodes {
			n.SlowDisk(3 * time.Second)
		}
	case "cut":
		s.cluster.Cut(nodes[0], nodes[1])
	case "heal":
		s.cluster.Heal()
	case "health":
		r, err := nodes[0].Admin().CheckHealth(s.t.Context(), &adminv1.CheckHealthRequest{})
		s.print(map[bool]string{true: "ok", false: "failing"}[r.GetOk()])
		return err
	case "drain":
		steps, err := nodes[0].Admin().DrainNode(s.t.Context(), &adminv1.DrainNodeRequest{})
		for err == nil {
			_, err = steps.Recv()
		}
		if !errors.Is(err, io.EOF) {
			return err
		}
	default:
		fault := map[string]func(*testcluster.Node){"kill": (*testcluster.Node).Kill, "cut-power": (*testcluster.Node).PowerCut,
			"isolate": s.cluster.Isolate, "hang-disk": (*testcluster.Node).HangDisk, "mend-disk": (*testcluster.Node).MendDisk}[command]
		if fault == nil {
			return errors.New("unknown command")
		}
		for _, n := range nodes {
			fault(n)
		}
	}
	return nil
}

func (s *script) open(node string) *amqp.Channel {
	ch := must(must(s.cluster.DialAMQP(s.node(node).URL())).Channel())
	if err := ch.Confirm(false); err != nil {
		s.t.Fatal(err)
	}
	return ch
}

func (s *script) channel(node string) *amqp.Channel {
	if ch := s.channels[node]; ch == nil || ch.IsClosed() {
		s.channels[node] = s.open(node)
	}
	return s.channels[node]
}

func (s *script) declare(node, queue, kind string, arguments []string) error {
	table := amqp.Table{"x-queue-type": kind}
	for _, a := range arguments {
		name, value, _ := strings.Cut(a, "=")
		table[name] = value
	}
	if kind == "stream" {
		s.streams = append(s.streams, queue)
	}
	_, err := s.channel(node).QueueDeclare(queue, true, false, false, false, table)
	return err
}

func (s *script) publish(node, queue string, bodies []string) error {
	ch := s.channel(node)
	for _, body := range bodies {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: []byte(body), DeliveryMode: amqp.Persistent})
		if err != nil {
			return err
		}
		s.print(body, map[bool]string{true: "confirmed", false: "nacked"}[confirm.Wait()])
	}
	return nil
}

func (s *script) consume(node, queue, name string, prefetch int) (err error) {
	c, arguments := &consumer{Channel: s.open(node)}, amqp.Table{}
	if slices.Contains(s.streams, queue) {
		arguments["x-stream-offset"] = "first"
	}
	if s.consumers[name], err = c, c.Qos(prefetch, 0, false); err == nil {
		c.deliveries, err = c.Consume(queue, "", false, false, false, false, arguments)
	}
	return err
}

func (s *script) received(c *consumer) {
	for end := time.After(5 * time.Second); ; {
		select {
		case <-end:
			return
		case d, ok := <-c.deliveries:
			if !ok {
				s.print(map[bool]string{true: "disconnected", false: "cancelled"}[c.IsClosed()])
				return
			}
			words := []any{string(d.Body)}
			if c.last = d.DeliveryTag; d.Redelivered {
				words = append(words, "redelivered")
			}
			if offset, ok := d.Headers["x-stream-offset"]; ok {
				words = append(words, "at offset", offset)
			}
			s.print(words...)
		}
	}
}

// must panics at a mistake in a script.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
