package management

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// beginSwitchover starts a switchover over a slow link, and returns once the primary has a role.
func (s *site) beginSwitchover(old *site, role meta.PairRole) <-chan error {
	s.t.Helper()
	between(s, old, func(p *testnet.Proxy) {
		p.Delay(50 * time.Millisecond)
		p.Drop()
	})
	done := make(chan error, 1)
	go func() {
		done <- errorOf(s.pair.SwitchOver(s.ctx, &adminv1.SwitchOverRequest{Timeout: durationpb.New(30 * time.Second)}))
	}()
	for old.state().Pairing().Role != role {
		select {
		case err := <-done:
			s.t.Fatalf("the switchover has ended early: %v", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
	return done
}

// consumeAt consumes from a queue by way of a node.
func (s *site) consumeAt(n *testcluster.Node, queue string) (*amqp.Channel, <-chan amqp.Delivery) {
	conn, err := s.DialAMQP(n.URL())
	s.must(err)
	ch, err := conn.Channel()
	s.must(err)
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	s.must(err)
	return ch, deliveries
}

func TestCutDemotionNamesItsRemedy(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		done := b.beginSwitchover(a, meta.Standby)
		between(a, b, (*testnet.Proxy).Cut)
		b.refused("the switchover", codes.Aborted, <-done)
		promote := "promote --force --cluster-id " + b.Nodes[0].Broker().ClusterID()[:8] // both name the same site
		for s, want := range map[*site]string{a: promote + " on the other cluster", b: promote + " here"} {
			s.await(want, func(st *adminv1.Standby) bool { return strings.Contains(st.GetRemedy(), want) })
			s.equal("the doctor reports it", s.critical(0, "no primary"), true)
		}
		b.promote()
		b.expect("q", "old")
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitCopy()
		for _, s := range []*site{a, b} {
			s.await("a sound pair", func(st *adminv1.Standby) bool { return st.GetRemedy()+st.GetError() == "" && !st.GetRescuePending() })
		}
	})
}

func TestSwitchoverWithAMajority(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, fail := range map[string]func(*site, *testcluster.Node){
		"dead":    func(_ *site, n *testcluster.Node) { n.Kill() },
		"cut off": func(s *site, n *testcluster.Node) { s.Isolate(n) },
		"hung":    func(_ *site, n *testcluster.Node) { n.HangDisk() },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := startSource(t, 3), startSite(t, 1)
				sick := a.Nodes[2]
				for _, kind := range queueTypes {
					a.declare(kind, kind, nil)
					a.put(kind, "held")
					_, deliveries := a.consumeAt(sick, kind)
					<-deliveries
				}
				b.follow(a)
				fail(a, sick)
				a.put("quorum", "later")
				time.Sleep(15 * time.Second)
				b.ok(b.pair.SwitchOver(b.ctx, &adminv1.SwitchOverRequest{}))
				b.expect("classic", "held")
				b.expect("quorum", "held", "later")

				a.Heal()
				sick.MendDisk()
				if !sick.Running() {
					a.must(sick.Start())
				}
				a.awaitRole(following)
				a.awaitCopy()
			})
		})
	}
}

func TestSwitchoverRepeatsNothingAcknowledged(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const messages = 200
		a, b := startSource(t, 3), startSite(t, 1)
		for _, kind := range queueTypes {
			a.declare(kind, kind, nil)
			for i := range messages {
				a.put(kind, fmt.Sprint(i))
			}
		}
		b.follow(a)
		a.Slow(a.Nodes[0], a.Nodes[2], 60*time.Millisecond) // so that some are on their way to the leader
		taken := map[string]chan int{}
		for _, kind := range queueTypes {
			ch, deliveries := a.consumeAt(a.Nodes[2], kind)
			count := make(chan int, 1)
			taken[kind] = count
			go func() {
				n := 0
				for d := range deliveries {
					if d.Ack(false) != nil || ch.Confirm(false) != nil { // an answer proves that the node has read the ack
						break
					}
					n++
					time.Sleep(25 * time.Millisecond)
				}
				count <- n
			}()
		}
		time.Sleep(time.Second)
		b.takeOver(a)
		for kind, count := range taken {
			n := <-count
			q, err := b.channel().QueueDeclarePassive(kind, true, false, false, false, nil)
			b.must(err)
			if gone := messages - q.Messages; n == 0 || n == messages || gone < n || gone > n+1 {
				t.Errorf("%s: %d of %d messages were acknowledged, and %d are gone", kind, n, messages, gone)
			}
		}
	})
}
