package mqtt

import (
	"cmp"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/cost"
)

// filterAllowance times Options.MaxSubscriptions, plus one filter of the greatest length, bounds
// the weight of a session's filters.
const filterAllowance = 256

// levelWeight is the least that a filter weighs for each level, since that takes a trie node on
// every node of the cluster.
const levelWeight = 16

func (s *subscription) weight() int {
	return max(len(s.text), levelWeight*(1+strings.Count(cmp.Or(s.keyFilter, s.text), "/")))
}

// bytes is what s counts for in the share of its vhost.
func (s *subscription) bytes() int {
	return cost.Subscription + cost.TextCopies*len(s.text) + cost.Word*strings.Count(cmp.Or(s.keyFilter, s.text), "/")
}

// countFilter adds s to the connection's filters, or with a sign of -1 removes it.
func (c *conn) countFilter(s *subscription, sign int) {
	c.filterBytes += sign * s.weight()
	c.Cluster.Charge(sign * s.bytes())
}

// changeSubscriptions handles a SUBSCRIBE or UNSUBSCRIBE.
func (c *conn) changeSubscriptions(p wiremqtt.Packet) error {
	var m wiremqtt.Subscribe
	if err := m.Parse(p, c.version); err != nil {
		return err
	}
	list, err := c.filtersOf(&m)
	if err == nil {
		err = c.publisher.passHeld()
	}
	if err != nil {
		return err
	}
	c.In.Park()
	c.pause()
	defer c.Resume()
	if p.Type == wiremqtt.TypeSubscribe {
		return c.subscribe(m.ID, list)
	}
	return c.unsubscribe(m.ID, list)
}

// filtersOf copies the filters out of a packet, and marks the invalid ones.
func (c *conn) filtersOf(m *wiremqtt.Subscribe) (list []*subscription, _ error) {
	id := m.Properties.Number(wiremqtt.SubscriptionID, 0)
	for text, options := range m.All {
		s := c.newSubscription(string(text), options, id)
		if s.err != nil && s.group == "" && c.Hub().Rules().ByKey && wiremqtt.ValidFilter(s.keyFilter) { // such as "a.#"
			s = c.newSubscription(s.keyFilter, options, id)
		}
		switch most := c.protocol.opts.MaxSubscriptions; {
		case len(list) == most:
			return nil, wiremqtt.Errorf(wiremqtt.QuotaExceeded, "%v has more than %d topic filters", m.Type, most)
		case s.group != "" && options.Has(wiremqtt.NoLocal):
			return nil, wiremqtt.Errorf(wiremqtt.ProtocolError, "a shared subscription cannot have the option No Local")
		case s.group == "" && c.bridge && c.version < wiremqtt.V5:
			s.options |= wiremqtt.NoLocal | wiremqtt.RetainAsPublished
		}
		list = append(list, s)
	}
	return list, nil
}

// permitted returns the subscriptions that the client may have, and sets err in the others. If a
// filter is repeated, its last options count, and list then has the same subscription twice.
func (c *conn) permitted(list []*subscription) (passed subscriptions) {
	o := &c.protocol.opts
	count, size, maxSize := len(c.subscriptions), c.filterBytes, o.MaxSubscriptions*filterAllowance+wiremqtt.MaxString
	for i, s := range list {
		if at, repeated := passed.find(s.text); repeated {
			list[i], passed[at].options = passed[at], s.options
			continue
		}
		if s.err == nil {
			s.err = c.vhost().CheckMQTTSubscribe(o.Exchange, s.filter, c.clientID)
		}
		if _, s.existed = c.subscriptions.find(s.text); s.err == nil && !s.existed {
			if count, size = count+1, size+s.weight(); count > o.MaxSubscriptions || size > maxSize {
				s.err = wiremqtt.Errorf(wiremqtt.QuotaExceeded, "a session may have %d subscriptions with %d bytes of filters, at least %d for each level",
					o.MaxSubscriptions, maxSize, levelWeight)
			} else if err := c.Cluster.CheckShare("subscription"); err != nil {
				s.err = wiremqtt.Errorf(wiremqtt.QuotaExceeded, "%v", err)
			}
		}
		if s.err == nil {
			passed.put(s)
		}
	}
	return passed
}

func (c *conn) subscribe(id uint16, list []*subscription) error {
	defer c.ReviewSince(c.Reviews())
	passed := c.permitted(list)
	c.setSubscribing(true)
	defer c.setSubscribing(false)
	if len(passed) > 0 {
		c.session.subscribe(passed)
	}
	c.Out.Lock()
	for _, s := range passed {
		if s.err == nil {
			c.enter(s)
		}
	}
	c.Out.UnlockForFlush()
	var failure error
	reasons := make([]byte, len(list))
	for i, s := range list {
		if reasons[i] = s.options.QoS(); s.err != nil {
			reasons[i], failure = byte(reasonOf(s.err).For(wiremqtt.TypeSuback)), cmp.Or(failure, s.err)
			c.warn("subscription refused", s.err)
		}
	}
	if c.terse {
		failure = nil
	}
	c.answer(failure, func(b []byte, p wiremqtt.Properties) []byte {
		return wiremqtt.Suback{Type: wiremqtt.TypeSuback, ID: id, Reasons: reasons, Properties: p}.Append(b, c.version)
	})
	c.sendRetained() // before the client's next message can replace one
	return c.Cause()
}

func (c *conn) setSubscribing(on bool) {
	c.Out.Lock()
	c.subscribing = on
	c.Out.UnlockForFlush()
}

// enter adds a subscription that the session has accepted. The outbox is locked.
func (c *conn) enter(s *subscription) {
	c.index(s, true)
	if c.subscriptions.put(s); !s.existed {
		c.countFilter(s, 1)
	}
	if s.group != "" || s.options.Has(wiremqtt.RetainedNever) || s.existed && s.options.Has(wiremqtt.RetainedIfNew) {
		return
	}
	if s.existed {
		c.cancelRetained(s.text)
	}
	c.retainedDue = append(c.retainedDue, s)
}

func (c *conn) unsubscribe(id uint16, list []*subscription) error {
	var gone subscriptions
	reasons := make([]byte, len(list))
	for i, s := range list {
		if at, found := c.subscriptions.find(s.text); found {
			gone.put(c.subscriptions[at])
		} else if reasons[i] = byte(wiremqtt.NoSubscriptionExisted); s.err != nil {
			reasons[i] = byte(wiremqtt.FilterInvalid)
		}
	}
	if len(gone) > 0 {
		if err := c.session.unsubscribe(gone); err != nil {
			return err
		}
	}
	c.Out.Lock()
	for _, s := range gone {
		at, _ := c.subscriptions.find(s.text)
		c.subscriptions = slices.Delete(c.subscriptions, at, at+1)
		c.index(s, false)
		c.countFilter(s, -1)
		c.cancelRetained(s.text)
	}
	c.Out.UnlockForFlush()
	c.answer(nil, func(b []byte, _ wiremqtt.Properties) []byte {
		return wiremqtt.Suback{Type: wiremqtt.TypeUnsuback, ID: id, Reasons: reasons}.Append(b, c.version)
	})
	return nil
}

// cancelRetained drops the retained messages that are due for a filter. The outbox is locked.
func (c *conn) cancelRetained(text string) {
	if len(c.retainedDue) > 0 && c.retainedDue[0].text == text {
		c.retainedRest, c.retainedNext = nil, ""
	}
	c.retainedDue = slices.DeleteFunc(c.retainedDue, func(s *subscription) bool { return s.text == text })
}

// sendRetained sends retained messages as far as the outbox and the window allow. The reader cannot
// wait for room, because it must read the acknowledgements. It fetches one page of messages
// at a time, which bounds what a client that does not read can hold.
func (c *conn) sendRetained() {
	for len(c.retainedDue) > 0 && !c.retainedHeld && !c.Interrupted() {
		s := c.retainedDue[0]
		if c.retainedRest == nil {
			if err := c.fetchRetained(s); err != nil {
				c.End(err) // the client subscribes again
				return
			}
		}
		for ; len(c.retainedRest) > 0; c.retainedRest = c.retainedRest[1:] {
			if c.retainedHeld = !c.Out.Admit(c); c.retainedHeld || !c.deliverRetained(s) {
				return
			}
		}
		if c.retainedRest = nil; c.retainedNext != "" {
			continue
		}
		c.Out.Lock()
		c.retainedDue = c.retainedDue[1:]
		c.Out.UnlockForFlush()
	}
}

func (c *conn) fetchRetained(s *subscription) (err error) {
	c.Suspend()
	defer c.Resume()
	c.retainedRest, err = c.retained(s.filter)
	if keeper, ok := c.session.(retainedKeeper); ok && len(c.retainedRest) > 0 {
		c.retainedRest, err = nil, keeper.keepRetained(s, c.retainedRest)
	}
	return err
}

// deliverRetained sends retainedRest[0], or returns false if the window is full.
func (c *conn) deliverRetained(s *subscription) bool {
	c.Out.Lock()
	defer c.Out.UnlockForFlush()
	var m convert.MQTTMessage
	c.message(&c.retainedRest[0], &m)
	d := delivery{retain: true}
	if d.add(s, &m); m.Origin == c.origin && s.options.Has(wiremqtt.NoLocal) {
		return true
	}
	return (d.qos == 0 || c.window.nextID() != 0) && c.deliver(&m, d, c) // each Flush tries again
}

// Wake implements transport.Waker for sendRetained.
func (c *conn) Wake() {
	c.RunOnReader(func() {
		c.retainedHeld = false
		c.Flush()
	}, true)
}
