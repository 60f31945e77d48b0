package protocols

import (
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestQuotaHoldsAnswersAndWills(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		spec := cluster.QueueSpec{Name: "q", Arguments: wire.Table{}.Set("x-max-length", wire.Int64(100)).Set("x-overflow", wire.String("block-publish"))}
		must(s.admin().DeclareQueue(spec))
		s.ok(s.admin().BindQueue(cluster.BindingSpec{Source: "amq.topic", Destination: "q", RoutingKey: "t"}))
		await := func(n int) {
			testwait.Until(t, "messages in the queue", func() bool { return must(s.admin().DeclareQueue(spec)).Messages == n })
		}
		s.ok(s.Broker().Admin().SetVHostLimits(s.Context(), "/", cluster.Limits{cluster.MaxStoredBytes: 0}))
		clean, kept := s.dial("clean"), s.dial("kept", resuming)
		clean.send(1, message("t", "x", 1))
		kept.send(1, message("t", "x", 2))
		await(1)
		s.ok(s.dial("dying", func(m *mq.Connect) { m.Will = message("t", "gone", 1) }).Close())
		time.Sleep(time.Minute)
		await(1)
		clean.ping() // fails if an answer comes first
		kept.ping()
		s.ok(s.Broker().Admin().SetVHostLimits(s.Context(), "/", nil))
		clean.await(mq.TypePuback, 1)
		kept.await(mq.TypePubrec, 1)
		await(3)

		// A returning client pushes its will through, until that has overdrawn the quota.
		s.ok(s.Broker().Admin().SetVHostLimits(s.Context(), "/", cluster.Limits{cluster.MaxStoredBytes: 0}))
		heavy := func(m *mq.Connect) { m.Will = message("t", strings.Repeat("x", 40_000), 1) }
		for i := range 3 {
			s.ok(s.dial("flapping", heavy).Close())
			time.Sleep(time.Minute)
			await(3 + i)
		}
		_, err := s.try("flapping", heavy)
		s.equal("a further will is refused", err != nil, true)
		s.dial("without a will")
		s.ok(s.Broker().Admin().SetVHostLimits(s.Context(), "/", nil))
		await(6)
		s.dial("flapping", heavy)
	})
}
