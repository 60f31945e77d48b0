package protocols

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

type keys = map[string]any

var administrator = meta.Author{Administrator: true}

// shovelSite is a node with a client and the queues from and to. Its shovel is named s.
type shovelSite struct {
	*node.Node
	t   *testing.T
	ch  *amqp.Channel
	uri string // the default of both ends
}

func startShovelSite(t *testing.T, edit ...func(*config.Config)) *shovelSite {
	return shovelSiteAt(t, testcluster.StartOne(t, edit...).Node())
}

func shovelSiteAt(t *testing.T, n *node.Node) *shovelSite {
	s := &shovelSite{Node: n, t: t, uri: "amqp://"}
	conn, err := memnet.DialAMQP("amqp://"+s.Addrs()[0], amqp.Config{})
	s.must(err)
	t.Cleanup(func() { conn.Close() })
	s.ch, err = conn.Channel()
	s.must(err)
	s.must(s.ch.Confirm(false))
	s.declare("from", nil)
	s.declare("to", nil)
	return s
}

// bothWays runs a test on fake time, with local ends, and with ends that are reached by TCP.
func bothWays(t *testing.T, test func(*testing.T, *shovelSite)) {
	t.Parallel()
	for _, way := range []string{"local", "remote"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				s := startShovelSite(t)
				if way == "remote" {
					s.uri += "guest:guest@" + s.Addrs()[0]
				}
				test(t, s)
			})
		})
	}
}

func (s *shovelSite) must(err error) {
	s.t.Helper()
	testmust.Succeed(s.t, err)
}

func (s *shovelSite) declare(name string, arguments amqp.Table) {
	s.t.Helper()
	_, err := s.ch.QueueDeclare(name, true, false, false, false, arguments)
	s.must(err)
}

// setAs defines the shovel by its differences from the default. nil removes a key.
func (s *shovelSite) setAs(author meta.Author, changes keys) error {
	definition := keys{"src-uri": s.uri, "src-queue": "from", "dest-uri": s.uri, "dest-queue": "to"}
	maps.Copy(definition, changes)
	value, err := json.Marshal(definition)
	s.must(err)
	_, err = s.Broker().Admin().PutParameter(cluster.WithAuthor(s.t.Context(), author),
		meta.Parameter{VHost: "/", Component: shovel.Component, Name: "s", Value: value})
	return err
}

func (s *shovelSite) set(changes keys) {
	s.t.Helper()
	s.must(s.setAs(administrator, changes))
}

func (s *shovelSite) status() link.Status { return s.Links().Statuses(shovel.Component)[0] }

// await waits for a state whose reason contains a text.
func (s *shovelSite) await(state link.State, reason string) (last link.Status) {
	s.t.Helper()
	defer func() {
		if s.t.Failed() {
			s.t.Logf("status: %+v", last)
		}
	}()
	testwait.Until(s.t, fmt.Sprint(state, ": ", reason), func() bool {
		last = s.status()
		return last.State == state && strings.Contains(last.Reason, reason)
	})
	return last
}

func (s *shovelSite) publish(exchange, key string, messages ...amqp.Publishing) {
	s.t.Helper()
	var last *amqp.DeferredConfirmation
	for _, m := range messages {
		var err error
		last, err = s.ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		s.must(err)
	}
	testwait.Closed(s.t, "the last confirm", last.Done())
}

func numbered(n int) (list []amqp.Publishing) {
	for i := range n {
		list = append(list, amqp.Publishing{Body: fmt.Append(nil, i)})
	}
	return list
}

// consume returns a function that waits for the next message of a queue.
func (s *shovelSite) consume(queue string) func() amqp.Delivery {
	deliveries, err := s.ch.Consume(queue, "", true, false, false, false, nil)
	s.must(err)
	return func() (d amqp.Delivery) {
		s.t.Helper()
		select {
		case d = <-deliveries:
		case <-time.After(testwait.Patience):
			s.t.Fatalf("no message in %s; %+v", queue, s.Links().Statuses(shovel.Component))
		}
		return d
	}
}

// expect wants the messages of numbered(n) in order, and with no header.
func (s *shovelSite) expect(next func() amqp.Delivery, n int) {
	s.t.Helper()
	for i := range n {
		if d := next(); string(d.Body) != fmt.Sprint(i) || len(d.Headers) > 0 {
			s.t.Fatalf("got message %s with headers %v, want %d with none", d.Body, d.Headers, i)
		}
	}
}

// holds waits until a queue has n messages, ready or unacknowledged.
func (s *shovelSite) holds(queue string, n int) {
	s.t.Helper()
	testwait.Until(s.t, fmt.Sprint(n, " messages in ", queue), func() bool {
		stats, _ := s.Broker().QueueStats(s.Broker().State().Queue("/", queue).ID)
		return stats.Ready+stats.Unacked == n
	})
}

// addUser adds a user with the password hunter2, and rights in / on the names that match.
func (s *shovelSite) addUser(name, pattern string) meta.Author {
	_, err := s.Broker().Admin().PutUser(s.t.Context(), name, cluster.Secret{Password: "hunter2"}, []string{"policymaker"})
	s.must(err)
	_, err = s.Broker().Admin().SetPermission(s.t.Context(), meta.Permission{User: name, VHost: "/", Configure: pattern, Write: pattern, Read: pattern})
	s.must(err)
	return meta.Author{Name: name}
}
