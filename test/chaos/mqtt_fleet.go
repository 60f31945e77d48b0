//go:build linux

package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// fleet is the MQTT clients of a round. They go on after the faults, until finish.
type fleet struct {
	*round
	devices []*device
	queues  []string           // for the nemesis to move
	twins   []*testmqtt.Client // open connections with one client id, oldest first

	stop                  context.CancelFunc
	publishing, receiving sync.WaitGroup
}

// prepareFleet creates the sessions, spread over the nodes.
func (r *round) prepareFleet(ctx context.Context) (*fleet, error) {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	f := &fleet{round: r, queues: []string{meta.MQTTStore, mqttsession.SharedQueue("all", "devices/+")}, devices: []*device{
		{qos: 2, audience: "exact-a"}, {qos: 2, audience: "exact-b"}, {qos: 1, audience: "at-least"}, {qos: 1, audience: mqttShared}, {qos: 1, audience: mqttShared},
		{qos: 2}, {qos: 2}, {qos: 2, retains: true}, {qos: 1}, {qos: 1},
	}}
	for i, d := range f.devices {
		d.id, d.version, d.history = fmt.Sprint("device-", i), mq.V311+mq.Version(i%2), r.history
		if err := retry(ctx, func() error { return d.prepare(r.nodes[i%Nodes]) }); err != nil {
			return nil, fmt.Errorf("no session for %s: %w", d.id, err)
		}
		if d.audience != "" {
			f.queues = append(f.queues, meta.SessionPrefix+d.id+"qos1")
		}
	}
	return f, awaitHealth(ctx, r.hosts, f.queues, true)
}

// start starts the clients. New messages and takeovers end with working.
func (f *fleet) start(ctx, working context.Context) {
	ctx, f.stop = context.WithCancel(ctx)
	for i, d := range f.devices {
		rng := rand.New(rand.NewPCG(f.opts.Seed, uint64(i)))
		if d.audience != "" {
			f.receiving.Go(func() { d.roam(ctx, f.nodes, rng, d.receive) })
		} else {
			f.publishing.Go(func() { d.roam(ctx, f.nodes, rng, func(c *testmqtt.Client) error { return d.publish(working, c) }) })
		}
	}
	f.publishing.Go(func() {
		for rng := rand.New(rand.NewPCG(0, f.opts.Seed)); pause(working, retryPause); {
			_ = f.takeOver(f.nodes[rng.IntN(Nodes)]) // nodes may be down
		}
	})
}

// takeOver connects with the client id of the twins, and records whether the others have ended.
func (f *fleet) takeOver(n *node) error {
	op := Op{Client: "twin", Node: n.index, Kind: MQTTTakeover, Start: f.history.Now(), Outcome: OK}
	c, err := connectMQTT(n, mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(op.Client)})
	if err != nil {
		return err
	}
	if op.End = f.history.Now(); f.livingTwins() > 0 {
		op.Outcome = Fail
	}
	f.twins = append(f.twins, c)
	f.history.Add(op)
	return nil
}

// livingTwins closes the twins that do not answer a ping, and counts the others.
func (f *fleet) livingTwins() int {
	f.twins = slices.DeleteFunc(f.twins, func(c *testmqtt.Client) bool {
		defer time.AfterFunc(connectTime, func() { _ = c.Close() }).Stop()
		_ = c.Send(mq.AppendEmpty(nil, mq.TypePingreq)) // the read fails too
		_, err := c.Expect(mq.TypePingresp)
		if err != nil {
			_ = c.Close()
		}
		return err != nil
	})
	return len(f.twins)
}

// finish waits until all exchanges are complete, and looks at what is left. f may be nil.
func (f *fleet) finish(ctx context.Context) error {
	if f == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	defer context.AfterFunc(ctx, f.stop)()
	if f.publishing.Wait(); ctx.Err() != nil {
		return errors.New("the MQTT publishers have not got their answers")
	}
	f.awaitDeliveries(ctx)
	err := retry(ctx, func() error {
		if n := f.livingTwins(); n > 1 {
			return fmt.Errorf("%d connections have one client id after the faults", n)
		}
		return nil
	})
	for _, n := range f.nodes {
		err = cmp.Or(err, retry(ctx, func() error { return f.readRetained(n) }))
	}
	// No fault excuses these.
	pause(ctx, DisturbedFor)
	for _, n := range f.nodes {
		err = cmp.Or(err, retry(ctx, func() error { return f.takeOver(n) }))
	}
	return err
}

// awaitDeliveries returns when no message is missing, or none has arrived for a while.
func (f *fleet) awaitDeliveries(ctx context.Context) {
	for last := f.history.Now(); f.history.Now() < last+int64(patience) && pause(ctx, stayTime); {
		ops := f.history.Ops()
		if !missing(ops, contract.MQTTSession) {
			return
		}
		for _, op := range ops {
			if op.Kind == MQTTDeliver {
				last = max(last, op.End)
			}
		}
	}
}

func (f *fleet) readRetained(n *node) error {
	d := f.devices[slices.IndexFunc(f.devices, func(d *device) bool { return d.retains })]
	c, err := connectMQTT(n, mq.Connect{Version: mq.V5, CleanStart: true})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Subscribe(0, "+/"+d.id); err != nil {
		return err
	}
	m, err := c.Receive()
	if op := d.op(MQTTRetained); err == nil {
		op.Node, op.Name, op.Message = n.index, d.id, identifyPayload(m.Payload)
		f.history.Add(op)
	}
	return err
}

// close ends the clients. It follows start.
func (f *fleet) close() {
	f.stop()
	f.publishing.Wait()
	f.receiving.Wait()
	for _, c := range f.twins {
		_ = c.Close()
	}
}
