package simulation

import (
	"errors"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// One node turns sick while the lanes go on. That follows all other events, so that none of them
// excuses the other nodes. Long slow-disk events let a sick node meet other faults.
const (
	sickDisk    part = "sick-disk"
	sickNetwork part = "sick-network"
)

var sicknesses = parts{sickDisk, sickNetwork}

const (
	// sickDelay is what a write or a packet of the sick node takes. No healthy request takes as long.
	sickDelay = 150 * time.Millisecond
	// reliefTime is how long the others may suffer.
	reliefTime = 14 * time.Second
	sickProbes = 20
)

// sicknessEvents returns the sickness in focus. Without a focus, some seeds have one.
func (s scenario) sicknessEvents(focus parts) []event {
	rng, kinds := s.random("sickness"), focus.among(sicknesses)
	if len(focus) == 0 && rng.IntN(8) == 0 {
		kinds = sicknesses
	}
	if len(kinds) == 0 {
		return nil
	}
	return []event{{Part: pick(rng, kinds...), Node: rng.IntN(60)}}
}

func (w *world) configureSickness(c *config.Config) {
	if w.IgnoreSickness {
		c.Cluster.SlowMargin = 0
	}
}

// playSickness needs a healthy cluster, and leaves one.
func (w *world) playSickness() {
	for _, e := range w.Events {
		if nodes := w.members(); sicknesses.has(e.Part) && len(nodes) >= startNodes {
			w.await("relay", w.linkedDirectly)
			sick := nodes[e.Node%len(nodes)]
			w.require("operation", w.Record(incident(e.Part, sick), func() error { return w.sicken(e, sick, without(nodes, sick)) }))
			w.await("health", w.healthy)
		}
	}
}

// sicken gives a node a quorum queue, makes it sick, and times a client of another node.
func (w *world) sicken(e event, sick *testcluster.Node, others []*testcluster.Node) error {
	v, queue := w.newVisitor(binderVHost, e.Part), string(e.Part)
	if err := v.connect(sick, func(c visit) error {
		return failure(c.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-max-length": 1}))
	}); err != nil {
		return err
	}
	defer w.healLinks(&w.site)
	defer w.mendDisk(sick)
	if e.Part == sickDisk {
		sick.SlowDisk(sickDelay)
	} else {
		for _, n := range others {
			w.cluster.Slow(sick, n, sickDelay)
		}
	}
	time.Sleep(reliefTime)
	// A node that was slow a moment ago still holds its clients back.
	var well *testcluster.Node
	w.await("health", func() error {
		well = pick(v.rng, others...)
		return unless(!well.Broker().Cluster().Slow(well.Broker().NodeID()), "%s counts as slow", well.Name)
	})
	return v.connect(well, func(c visit) error {
		return errors.Join(c.Confirm(false),
			w.requireFast("fast confirm", sick, func() error { return failure(v.send(c, "", queue)) }),
			w.requireFast("fast declare", sick, func() error { return failure(c.QueueDeclare("", false, false, true, false, nil)) }))
	})
}

// requireFast requires that three quarters of the requests do not wait for the sick node. The rest
// allows for the turns of its dead letters.
func (w *world) requireFast(rule string, sick *testcluster.Node, request func() error) error {
	var took []time.Duration
	for range sickProbes {
		began := time.Now()
		if err := request(); err != nil {
			return err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	w.Judge(rule, took[sickProbes*3/4-1] < sickDelay, false, "while %s is sick, requests to another node take %v", sick.Name, took)
	return nil
}
