package shovel

import (
	"context"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend/link"
)

// check refuses a definition that is invalid, exceeds its author's rights, or feeds itself.
func check(links *link.Supervisor, p *meta.Parameter, t cluster.Topology) error {
	s, err := newShovel(links, p)
	if err != nil {
		return err
	}
	if err := links.Broker.State().Require(meta.FeatureOfShovel(p.Value)); err != nil {
		return err
	}
	for _, e := range []*end{&s.source, &s.destination} {
		if err := s.checkRights(e); err != nil {
			return &cluster.ArgumentError{Entity: Component, Field: e.prefix + "uri", Want: "an end that its author may use, but " + err.Error()}
		}
	}
	for _, from := range s.source.uris {
		same := func(to link.URI) bool {
			return to.Address == from.Address && links.VHostOf(to) == links.VHostOf(from) && to.Hostname10() == from.Hostname10()
		}
		if slices.ContainsFunc(s.destination.uris, same) && (s.feedsItself() || from.Local() && s.routesBack(t, links.VHostOf(from))) {
			return errFeedsItself()
		}
	}
	links.WarnOfUnknown(p)
	return nil
}

func errFeedsItself() error {
	return &cluster.ArgumentError{Entity: Component, Field: "dest-uri", Value: "a shovel that feeds itself",
		Want: "a destination from which messages do not come back to the source"}
}

// CheckAlone makes those checks of a shovel that need no cluster. It accepts other parameters.
func CheckAlone(p *meta.Parameter) error {
	if p.Component != Component {
		return nil
	}
	d, err := parse(p.Value, false)
	if err != nil {
		return err
	}
	for _, from := range d.source.uris {
		same := func(to link.URI) bool {
			return to.Address == from.Address && to.VHost == from.VHost && to.Hostname10() == from.Hostname10()
		}
		if slices.ContainsFunc(d.destination.uris, same) && d.feedsItself() {
			return errFeedsItself()
		}
	}
	return nil
}

// checkRights makes the checks of a local end in advance, as far as the names are known.
func (s *shovel) checkRights(e *end) error {
	o := s.dialOptions(e)
	if err := s.links.Check(e.uris, o); err != nil || o.Author.Administrator {
		return err
	}
	op, r := auth.Write, auth.Resource{Kind: "exchange", Name: e.Exchange}
	switch {
	case e == &s.source && e.hasExchange:
		op = auth.Read
	case e == &s.source:
		op, r = auth.Read, auth.Resource{Kind: "queue", Name: e.Queue}
	case e.Queue == "" && !e.hasExchange:
		return nil
	case e.Exchange == "":
		r.Name = "amq.default"
	}
	for _, u := range e.uris {
		if !u.Local() {
			continue
		}
		user, err := s.links.Identity(context.Background(), u, o)
		if err != nil {
			return err
		}
		if r.VHost = s.links.VHostOf(u); !user.Allows(op, r) {
			return fmt.Errorf("user '%s' has no %s access to %s '%s' in vhost '%s'", user.Name, op, r.Kind, r.Name, r.VHost)
		}
	}
	return nil
}

// feedsItself reports whether the names alone show a loop, given that both ends are in one vhost.
func (d *definition) feedsItself() bool {
	from, to := &d.source, &d.destination
	switch {
	case to.queueName() != "":
		return to.queueName() == from.queueName()
	case to.hasExchange && to.Exchange == "" && to.hasKey:
		return to.Key == from.queueName()
	case from.hasExchange:
		return (!to.hasExchange || to.Exchange == from.Exchange) && (!to.hasKey || to.Key == from.Key || from.Key == "#")
	}
	// Each message takes the way by which it came. That is of use only once, after a rebinding.
	return !to.hasExchange && !to.hasKey && d.deleteAfter == never
}

// routesBack reports whether the bindings of a local vhost close a loop without end.
func (s *shovel) routesBack(t cluster.Topology, vhost string) bool {
	from, to := &s.source, &s.destination
	state, routes := t.State(), t.Routes(vhost)
	x := state.Exchange(vhost, to.Exchange)
	if x == nil || routes == nil || routes.Exchange(x.Name) == nil || s.deleteAfter != never {
		return false
	}
	if x.Name == from.Exchange && x.Type == exchange.Fanout {
		return true
	}
	keys := []string{to.Key}
	if !to.hasKey { // the messages keep the keys with which they reached the queue
		keys[0] = from.Queue
		for b := range state.BindingsTo(vhost, meta.ToQueue, from.Queue) {
			keys = append(keys, b.RoutingKey)
		}
	}
	source := routes.Queue(from.Queue)
	var reached []*routing.Queue
	return slices.ContainsFunc(keys, func(key string) bool {
		reached = routes.Route(reached[:0], routes.Exchange(x.Name), []byte(key), nil, nil)
		return slices.Contains(reached, source)
	})
}
