package protocols

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestShovelAckModes(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		next := s.consume("to")
		for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
			s.set(keys{"ack-mode": mode, "prefetch-count": 50})
			s.await(link.Running, "")
			s.publish("", "from", numbered(500)...)
			s.expect(next, 500)
			s.holds("from", 0)
			testwait.Until(t, "the count", func() bool { return s.status().Forwarded == 500 })
		}
	})
}

func TestMessagesAndHeaders(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		sent := amqp.Publishing{UserId: "guest", AppId: "old", Body: bytes.Repeat([]byte("large"), 300_000),
			Headers: amqp.Table{"small": int8(-1), "real": float32(1.5), "bytes": []byte{0}, "x-shovelled": []any{"earlier"}}}
		s.set(keys{"dest-queue": "new", "dest-queue-args": keys{"x-queue-type": "quorum"}, "add-forward-headers": true,
			"dest-add-timestamp-header": true, "dest-publish-properties": keys{"app_id": "new", "delivery_mode": 2}})
		s.await(link.Running, "")
		s.declare("new", amqp.Table{"x-queue-type": "quorum"})
		s.publish("", "from", sent, amqp.Publishing{})
		next := s.consume("new")
		got, shown := next(), strings.Replace(s.uri, "guest:guest@", "", 1)
		sent.Headers["x-shovelled"] = []any{amqp.Table{"shovelled-by": s.Broker().ClusterName(), "shovel-type": "dynamic", "shovel-name": "s",
			"shovel-vhost": "/", "src-uri": shown, "dest-uri": shown, "src-queue": "from", "dest-queue": "new"}, "earlier"}
		sent.Headers["x-shovelled-timestamp"], _ = got.Headers["x-shovelled-timestamp"].(int64)
		if !reflect.DeepEqual(got.Headers, sent.Headers) {
			t.Errorf("headers: got %v, want %v", got.Headers, sent.Headers)
		}
		if !bytes.Equal(got.Body, sent.Body) || len(next().Body) != 0 {
			t.Error("a body has changed")
		}
		if got.Body = nil; got.UserId != "guest" || got.AppId != "new" || got.DeliveryMode != 2 || got.RoutingKey != "new" {
			t.Errorf("got %+v", got)
		}
	})
}

func TestUnroutable(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		s.publish("", "from", numbered(20)...)
		s.set(keys{"dest-queue": nil, "dest-exchange": "late", "src-prefetch-count": 5})
		s.await(link.Blocked, "no exchange 'late'")
		s.must(s.ch.ExchangeDeclare("late", "direct", true, false, false, false, nil))
		s.await(link.Blocked, "to no queue")
		s.holds("from", 20)
		s.must(s.ch.QueueBind("to", "from", "late", false, nil))
		s.holds("from", 0)
		s.holds("to", 20)
		if got := s.await(link.Running, ""); got.Failures != 0 || got.LastError == "" {
			t.Errorf("got %+v, want the last error, and no message given back", got)
		}

		s.set(keys{"dest-queue": nil, "dest-exchange": "late", "dest-exchange-key": "none", "dest-unroutable": "drop"})
		s.await(link.Running, "")
		s.publish("", "from", numbered(5)...)
		testwait.Until(t, "the count", func() bool { return s.status().Dropped == 5 })
		s.holds("from", 0)
	})
}

func TestFullDestination(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		s.declare("small", amqp.Table{"x-max-length": 10, "x-overflow": "reject-publish"})
		s.publish("", "from", numbered(15)...)
		s.set(keys{"dest-queue": "small"})
		s.await(link.Blocked, "full")
		s.holds("from", 5)
		next := s.consume("small")
		for i := range 15 {
			if d := next(); string(d.Body) != fmt.Sprint(i) {
				t.Fatalf("got %s, want %d", d.Body, i)
			}
		}
	})
}

func TestDeleteAfter(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		s.publish("", "from", numbered(30)...)
		for _, c := range []struct {
			after any
			mode  string
			moved int
		}{{0, "on-confirm", 0}, {7, "on-confirm", 7}, {7, "on-publish", 14}, {"queue-length", "no-ack", 30}, {"queue-length", "on-confirm", 30}} {
			s.set(keys{"src-delete-after": c.after, "ack-mode": c.mode, "src-prefetch-count": 4})
			testwait.Until(t, "the deletion", func() bool { return len(s.Links().Statuses(shovel.Component)) == 0 })
			s.holds("to", c.moved)
			s.holds("from", 30-c.moved)
		}
	})
}

func TestSourceExchange(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		definition := keys{"src-queue": nil, "src-exchange": "amq.topic", "src-exchange-key": "a.*"}
		s.set(definition)
		s.await(link.Running, "")
		s.publish("amq.topic", "b.b", numbered(1)...)
		s.publish("amq.topic", "a.b", numbered(3)...)
		next := s.consume("to")
		s.expect(next, 3)

		far := testnet.NewProxy(t, s.Addrs()[0])
		far.Cut()
		definition["src-exchange-queue"], definition["dest-uri"] = "buffer", "amqp://"+far.Address()
		s.set(definition)
		s.await(link.Failed, "destination: connecting to")
		s.publish("amq.topic", "a.b", numbered(3)...)
		far.Mend()
		s.expect(next, 3)
	})
}

func TestRestartsRepeatNothing(t *testing.T) {
	testwait.Long(t)
	bothWays(t, func(t *testing.T, s *shovelSite) {
		s.publish("", "from", numbered(5000)...)
		s.set(keys{"src-prefetch-count": 10})
		for range 5 {
			before := s.await(link.Running, "")
			s.must(s.Links().Restart(t.Context(), before.Key))
			if s.await(link.Running, "").Since.Equal(before.Since) {
				t.Fatal("the shovel was not restarted")
			}
		}
		s.expect(s.consume("to"), 5000)
	})
}

func TestSilentDestination(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startShovelSite(t)
		dead, far := testnet.NewProxy(t, s.Addrs()[0]), testnet.NewProxy(t, s.Addrs()[0])
		dead.Cut()
		s.set(keys{"dest-uri": []string{"amqp://" + dead.Address(), "amqp://" + far.Address() + "?heartbeat=1"}, "reconnect-delay": 0})
		s.await(link.Running, "")
		far.Stall()
		s.publish("", "from", numbered(1)...)
		got := s.await(link.Terminated, "destination: ")
		far.Drop()
		s.must(s.Links().Restart(t.Context(), got.Key))
		for next := s.consume("to"); next().Headers["x-shovel-redelivered"] != true; {
			t.Log("the first copy has arrived too")
		}
	})
}

func TestDeletedSource(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		s.set(keys{"src-predeclared": true})
		s.await(link.Running, "")
		_, err := s.ch.QueueDelete("from", false, false, false)
		s.must(err)
		s.await(link.Failed, "no queue 'from'")
	})
}

func TestNameAndLifetime(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		api := func(method, path, body string) string {
			r, err := http.NewRequest(method, "http://guest:guest@"+c.Nodes[0].HTTP()+"/api/"+path, strings.NewReader(body))
			testmust.Succeed(t, err)
			r.Header.Set("Content-Type", "application/json")
			answer, err := c.HTTPClient().Do(r)
			testmust.Succeed(t, err)
			defer answer.Body.Close()
			text, _ := io.ReadAll(answer.Body) // the caller checks it
			return string(text)
		}
		refusal := api("PUT", "parameters/shovel/%2F/s", `{"value": {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b",
			"src-consumer-name": "mover", "src-delete-after-duration": 5}}`)
		for _, step := range []struct {
			after time.Duration
			runs  bool
		}{{55 * time.Second, true}, {15 * time.Second, false}} {
			time.Sleep(step.after)
			for _, path := range []string{"consumers", "parameters"} {
				if got := api("GET", path, ""); strings.Contains(got, `"mover"`) != step.runs {
					t.Fatalf("%+v: %s are %s %s", step, path, got, refusal)
				}
			}
		}
	})
}
