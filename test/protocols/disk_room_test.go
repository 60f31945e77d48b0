package protocols

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	old "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// cramped is a cluster without a disk alarm, so that only the room holds messages back. Its quorum queue
// q gets the topic t. All sleeps are on fake time.
type cramped struct {
	mqttSite
	nodes *testcluster.Cluster
	ch    *old.Channel
}

func onCramped(t *testing.T, nodes int, cases map[string]func(cramped)) {
	t.Parallel()
	for name, run := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, nodes, func(c *config.Config) { c.Store.MinFree = 0 })
				s := cramped{mqttSite: mqttSiteAt(t, c.Nodes[0]), nodes: c}
				_, s.ch = s.connect(0)
				s.queue("q", "amq.topic", nil)
				run(s)
			})
		})
	}
}

func (s cramped) connect(node int) (*old.Connection, *old.Channel) {
	conn := must(s.nodes.DialAMQP(s.nodes.Nodes[node].URL()))
	s.Cleanup(func() { _ = conn.Close() })
	return conn, must(conn.Channel())
}

// queue declares a quorum queue, unless the arguments say otherwise, and binds it with the key t.
func (s cramped) queue(name, exchange string, arguments old.Table) {
	all := old.Table{"x-queue-type": "quorum"}
	maps.Copy(all, arguments)
	must(s.ch.QueueDeclare(name, true, false, false, false, all))
	s.ok(s.ch.QueueBind(name, "t", exchange, false, nil))
}

// leave gives the first node's disk about so much room.
func (s cramped) leave(room int64) {
	s.host.FillDisk(64<<20 + room)
	time.Sleep(2 * time.Second) // the node measures its disk
}

// occupy has other publishers use a part of the node's share, until the result is called.
func (s cramped) occupy(percent int64) (end func()) {
	s.leave(16 << 20)
	room := s.Broker().Cluster().DiskRoom()
	share, _ := room.Limits()
	room.Count(share * percent / 100)
	return func() { room.Count(-share * percent / 100) }
}

// has checks the length of a queue after more time than any timeout of a publish.
func (s cramped) has(queue string, want int) {
	s.Helper()
	time.Sleep(90 * time.Second) // of fake time
	s.equal("messages in "+queue, must(must(s.admin().QueueForRead(queue)).Status()).Held(), want)
}

// waitsForRoom checks that n messages reach q only once the disk is mended.
func (s cramped) waitsForRoom(n int) {
	s.Helper()
	s.has("q", 0)
	s.host.MendDisk()
	s.has("q", n)
}

func (s cramped) post(ctx context.Context) (string, error) {
	r := must(http.NewRequestWithContext(ctx, "POST", "http://"+s.host.HTTP()+"/api/exchanges/%2F/amq.topic/publish",
		strings.NewReader(`{"routing_key": "t", "payload": "x", "payload_encoding": "string", "properties": {}}`)))
	r.SetBasicAuth("guest", "guest")
	answer, err := s.nodes.HTTPClient().Do(r)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	return strings.TrimSpace(string(must(io.ReadAll(answer.Body)))), nil
}

func publishBytes(ch *old.Channel, exchange string, size int) *old.DeferredConfirmation {
	return must(ch.PublishWithDeferredConfirm(exchange, "t", false, false, old.Publishing{DeliveryMode: old.Persistent, Body: make([]byte, size)}))
}

func TestMQTTWaitsForRoomOnTheDisks(t *testing.T) {
	largeWill := func(m *mq.Connect) { m.Will = message("t", strings.Repeat("x", 40_000), 1) }
	onCramped(t, 1, map[string]func(cramped){
		"will": func(s cramped) {
			watcher, dying := s.dial("").subscribe(0, "t"), s.dial("dying", withWill("t", 0))
			s.leave(0)
			s.ok(dying.Close())
			watcher.expect("t", "gone", 0)
			s.waitsForRoom(1)
		},
		"small will of a client that returns": func(s cramped) {
			dying := s.dial("dying", withWill("t", 0))
			s.leave(0)
			s.ok(dying.Close())
			s.has("q", 0)
			s.dial("dying")
			s.has("q", 1)
		},
		"large will of a client that returns": func(s cramped) {
			dying := s.dial("dying", largeWill)
			s.leave(0)
			s.ok(dying.Close())
			s.has("q", 0)
			s.dial("dying").ping()
			s.waitsForRoom(1)
		},
		"will of a node that stops": func(s cramped) {
			dying := s.dial("dying", largeWill)
			s.leave(0)
			s.ok(dying.Close())
			s.has("q", 0)
			s.stop()
			s.host.MendDisk()
			s.mqttSite = s.restarted()
			time.Sleep(90 * time.Second) // the store may repeat it
			s.equal("the will has arrived", must(must(s.admin().QueueForRead("q")).Status()).Held() > 0, true)
		},
		"QoS 2": func(s cramped) {
			c := s.dial("kept", resuming)
			s.leave(0)
			c.send(1, message("t", "x", 2))
			s.has("q", 0)
			s.equal("messages in the store", must(s.Broker().MQTT().Store().Stats("/")).Accepted, 0)
			s.waitsForRoom(1)
			c.await(mq.TypePubrec, 1)
			s.equal("bytes in flight", s.Broker().Cluster().DiskRoom().Flying(), 0)
		},
		"QoS 2 on its way from the store": func(s cramped) {
			c := s.dial("kept", resuming)
			end := s.occupy(50)
			c.publish(message("t", "x", 2))
			s.has("q", 0)
			s.leave(0)
			end()
			s.has("q", 0)
			must(s.ch.Consume("q", "", false, false, false, false, nil)) // which lets the store free its space
			s.has("q", 1)
		},
		"retained": func(s cramped) {
			c, m := s.dial(""), message("other", "x", 1)
			m.Retain = true
			s.leave(0)
			c.send(1, m)
			s.has("q", 0)
			s.equal("retained messages", must(s.Broker().MQTT().Store().Stats("/")).Retained, 0)
			s.leave(1 << 20)
			c.await(mq.TypePuback, 1)
			m.Payload = make([]byte, 200<<10) // the reader must not wait for its own earlier ones
			var burst []byte
			for id := range uint16(10) {
				burst = (&mq.Publish{Message: m, ID: 2 + id}).Append(burst, c.Version)
			}
			s.ok(c.Send(burst))
			for id := range uint16(10) {
				c.await(mq.TypePuback, 2+id)
			}
			s.equal("bytes in flight", s.Broker().Cluster().DiskRoom().Flying(), 0)
		},
	})
}

func TestPublishersWaitForRoomOnTheDisks(t *testing.T) {
	onCramped(t, 1, map[string]func(cramped){
		"closed connection on a drained node": func(s cramped) {
			conn, ch := s.connect(0)
			s.leave(0)
			publishBytes(ch, "amq.topic", 100)
			_ = conn.Close() // the answer comes late, because the message waits
			must(s.host.Admin().AdjustNode(s.Context(), &adminv1.AdjustNodeRequest{RefuseClients: new(true)}))
			s.waitsForRoom(1)
		},
		"node that stops": func(s cramped) {
			closed, first := s.connect(0)
			_, plain := s.connect(0)
			_, unconfirmed := s.connect(0)
			s.leave(0)
			s.ok(first.Confirm(false))
			s.ok(unconfirmed.Confirm(false))
			publishBytes(first, "amq.topic", 100)
			publishBytes(plain, "amq.topic", 100)
			confirm := publishBytes(unconfirmed, "amq.topic", 100)
			_ = closed.Close() // the answer comes late, because the message waits
			s.stop()
			s.equal("confirmed", confirm.Wait(), false)
			s.host.MendDisk()
			s.mqttSite = s.restarted()
			s.has("q", 2)
		},
		"shovel that ends": func(s cramped) {
			s.queue("source", "amq.direct", nil)
			publishBytes(s.ch, "amq.direct", 100)
			s.has("source", 1)
			s.leave(0)
			must(s.host.Admin().PutParameter(s.Context(), &adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Vhost: "/", Component: "shovel",
				Name: "s", Value: `{"src-uri": "amqp://", "src-queue": "source", "dest-uri": "amqp://", "dest-queue": "q", "ack-mode": "no-ack"}`}}))
			s.has("q", 0)
			must(s.host.Admin().DeleteParameter(s.Context(), &adminv1.DeleteParameterRequest{Vhost: "/", Component: "shovel", Name: "s"}))
			s.waitsForRoom(1)
		},
		"full queue that gets room": func(s cramped) {
			s.queue("short", "amq.direct", old.Table{"x-max-length": 1, "x-overflow": "block-publish"})
			_, ch := s.connect(0)
			publishBytes(ch, "amq.direct", 100)
			publishBytes(ch, "amq.direct", 100)
			s.has("short", 1)
			s.leave(0)
			must(s.ch.QueuePurge("short", false))
			s.has("short", 0)
			s.host.MendDisk()
			s.has("short", 1)
		},
		"exchange that deduplicates": func(s cramped) {
			s.ok(s.ch.ExchangeDeclare("once", "direct", true, false, false, false, old.Table{"x-message-deduplication": true}))
			s.ok(s.ch.QueueBind("q", "t", "once", false, nil))
			_, ch := s.connect(0)
			s.leave(0)
			publishBytes(ch, "once", 100)
			s.waitsForRoom(1)
			s.equal("bytes in flight", s.Broker().Cluster().DiskRoom().Flying(), 0)
		},
		"HTTP": func(s cramped) {
			began := time.Now()
			time.AfterFunc(5*time.Second, s.occupy(100))
			s.equal("answer", must(s.post(s.Context())), `{"routed":true}`)
			s.equal("it has waited", time.Since(began) >= 5*time.Second, true)
			s.has("q", 1)
		},
		"HTTP request that expires": func(s cramped) {
			end := s.occupy(100)
			ctx, cancel := context.WithTimeout(s.Context(), 5*time.Second)
			defer cancel()
			_, err := s.post(ctx)
			s.equal("it has expired", err != nil, true)
			s.has("q", 0)
			end()
			s.has("q", 0)
		},
		"HTTP request whose room goes": func(s cramped) {
			s.occupy(100)
			time.AfterFunc(time.Second, func() { s.host.FillDisk(64 << 20) })
			s.equal("it is refused", strings.Contains(must(s.post(s.Context())), "low on disk"), true)
			s.has("q", 0)
		},
		"firehose": func(s cramped) {
			s.ok(s.ch.QueueBind("q", "#", "amq.rabbitmq.trace", false, nil))
			must(s.Broker().Admin().PutVHost(s.Context(), meta.VHost{Name: "/", Tracing: true}))
			publishBytes(s.ch, "amq.fanout", 100)
			s.has("q", 1)
			s.leave(0)
			publishBytes(s.ch, "amq.fanout", 100)
			s.has("q", 1)
		},
		"restore of a quorum queue": func(s cramped) { s.restoreWithoutRoom("quorum") },
		"restore of a stream":       func(s cramped) { s.restoreWithoutRoom("stream") },
	})
}

func (s cramped) restoreWithoutRoom(kind string) {
	s.queue("saved", "amq.direct", old.Table{"x-queue-type": kind})
	s.ok(s.ch.Confirm(false))
	publishBytes(s.ch, "amq.direct", 2<<20).Wait()
	dir := s.TempDir()
	must(backup.Create(s.Context(), s.host.Admin(), dir, backup.CreateOptions{}))
	restore := func() error {
		_, err := must(backup.Open(dir)).Restore(s.Context(), s.host.Admin(), backup.RestoreOptions{VHost: "/", As: "copy"})
		return err
	}
	s.leave(1 << 20)
	s.equal("it is refused", strings.Contains(fmt.Sprint(restore()), "low on disk"), true)
	s.leave(1 << 30)
	s.ok(restore())
}

func TestRoomOnTheDisksOfACluster(t *testing.T) {
	onCramped(t, 3, map[string]func(cramped){
		"will of a lost node": func(s cramped) {
			lost := s.nodes.Nodes[1]
			mqttSiteAt(s.T, lost).dial("dying", withWill("t", 0))
			s.leave(0)
			lost.Kill()
			s.has("q", 0)
			s.waitsForRoom(1)
		},
		"large messages of all nodes": func(s cramped) {
			s.leave(8 << 20)
			var confirms []*old.DeferredConfirmation
			arrived := make(chan time.Time, 3)
			for node := range 3 {
				_, ch := s.connect(node)
				s.ok(ch.Confirm(false))
				confirm := publishBytes(ch, "amq.topic", 5<<20)
				confirms = append(confirms, confirm)
				go func() {
					confirm.Wait()
					arrived <- time.Now()
				}()
			}
			<-arrived
			s.host.FillDisk(67 << 20) // the first has taken its room
			s.has("q", 1)
			s.host.MendDisk()
			for _, confirm := range confirms {
				s.equal("confirmed", confirm.Wait(), true)
			}
		},
		"large message that is stuck": func(s cramped) {
			s.queue("near", "amq.direct", old.Table{"x-queue-type": "classic", "x-queue-leader-locator": "client-local"})
			s.leave(8 << 20)
			_, large := s.connect(0)
			s.ok(s.ch.Confirm(false))
			for _, n := range s.nodes.Nodes[1:] {
				n.HangDisk()
				defer n.MendDisk()
			}
			publishBytes(large, "amq.topic", 7<<20-1000)
			time.Sleep(time.Second) // the message is on its way
			began := time.Now()
			s.equal("confirmed", publishBytes(s.ch, "amq.direct", 100<<10).Wait(), true)
			s.equal("it has waited", time.Since(began) > time.Second, false)
		},
	})
}
