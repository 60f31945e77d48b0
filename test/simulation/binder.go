package simulation

import (
	"fmt"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

const (
	binderVHost    = "bindings"
	binderExchange = "amq.direct"
)

// changeBindings binds new keys through random nodes, and unbinds half of them again. After each
// answer, all founders that are not cut off must route by the change.
func (w *world) changeBindings() {
	var probes []chan probe
	var all sync.WaitGroup
	defer all.Wait()
	for _, n := range w.members() {
		c := make(chan probe)
		probes = append(probes, c)
		all.Go(func() { w.probeRoutes(n, c) })
	}
	for rng := w.random(binderVHost); pause(w.publishing, upTo(rng, 2*time.Second)); {
		p, n := probe{fmt.Sprint(w.Now()), rng.IntN(2) == 0}, pick(rng, w.members()...)
		all.Go(func() { // a node without a majority takes long to refuse
			asked := w.Now()
			if w.changeBinding(n, p) != nil {
				return
			}
			w.Locked(func() { w.bindings = append(w.bindings, bindingChange{p, n.Name, asked, w.Now()}) })
			for _, c := range probes {
				select {
				case c <- p:
				default:
				}
			}
		})
	}
}

type probe struct {
	key   string
	bound bool
}

type bindingChange struct {
	probe
	node            string
	asked, answered time.Duration
}

func (w *world) changeBinding(n *testcluster.Node, p probe) error {
	return w.withChannel(n, func(ch channel) error {
		if err := ch.QueueBind(mainQueue, p.key, binderExchange, false, nil); err != nil || p.bound {
			return err
		}
		return ch.QueueUnbind(mainQueue, p.key, binderExchange, nil)
	})
}

func (w *world) withChannel(n *testcluster.Node, f func(channel) error) error {
	s, err := w.dial(n.AMQP())
	if err != nil {
		return err
	}
	defer s.cancel()
	ch, err := openChannel(s, binderVHost)
	if err != nil {
		return err
	}
	return f(ch)
}

// probeRoutes keeps a channel open, so that a probe follows its change at once.
func (w *world) probeRoutes(n *testcluster.Node, probes <-chan probe) {
	for pause(w.publishing, reconnectPause) {
		_ = w.withChannel(n, func(ch channel) (err error) {
			returns := ch.NotifyReturn(make(chan amqp.Return, 1))
			for err = ch.Confirm(false); err == nil; {
				select {
				case p := <-probes:
					err = w.probeRoute(n, ch, returns, p)
				case <-w.publishing.Done():
					return nil
				}
			}
			return err
		})
	}
}

func (w *world) probeRoute(n *testcluster.Node, ch channel, returns chan amqp.Return, p probe) error {
	from := w.Now()
	confirm, err := ch.PublishWithDeferredConfirm(binderExchange, p.key, true, false, amqp.Publishing{})
	if err != nil || !confirm.Wait() {
		return amqp.ErrClosed
	}
	routed, cutOff := len(returns) == 0, false
	if !routed {
		<-returns
	}
	w.Locked(func() {
		cutOff = w.during(contract.Span{From: from, To: from}, isolate, cutLink, networkStall, largeLoss, promotion)
	})
	w.Judge("stale", routed == p.bound, cutOff, "%s at %v: key %s is bound: %t, but routed: %t", n.Name, from, p.key, p.bound, routed)
	return nil
}

// checkBindings requires that every answered change has lasted.
func (w *world) checkBindings() {
	r, err := w.admin().ListBindings(w.call(), &adminv1.ListBindingsRequest{Vhost: binderVHost, PageSize: 1000})
	w.require("metadata", err)
	for _, c := range w.bindings {
		there := slices.ContainsFunc(r.GetBindings(), func(b *adminv1.Binding) bool { return b.GetRoutingKey() == c.key })
		// The answer to a change that the former primary took in time may arrive after its end.
		mayLack := w.Promotion.MayLack(c.node, c.asked) || w.Promotion.MayLack(c.node, c.answered)
		w.Judge("metadata", there == c.bound, mayLack,
			"the last change of the binding %s is lost: %s has answered at %v that it is bound: %t", c.key, c.node, c.answered, c.bound)
	}
}
