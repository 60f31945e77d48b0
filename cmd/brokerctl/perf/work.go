package perf

import (
	"math/rand/v2"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/tasks"
)

// startWork acknowledges the last message of k after Options.Work, or when the run ends. The reader
// goes on meanwhile, and the prefetch count bounds the goroutines.
func (b *consuming) startWork(k *consumer) {
	mean, ack := b.run.o.Work, wire.AppendAck(nil, k.channel, k.tag, false)
	k.acknowledged = k.tag
	b.workers.Go(func() {
		tasks.SleepUnless(b.stop, mean/2+rand.N(mean))
		_ = b.c.send(ack) // the reader reports a broken connection
	})
}
