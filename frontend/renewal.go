package frontend

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
)

// ErrExpired is the cause of a connection whose token has expired. Its code makes clients
// reconnect.
var ErrExpired = wire.Errorf(wire.ConnectionForced, "the credentials have expired")

// setUser records the identity of the first login.
func (c *Conn) setUser(user *auth.Identity) {
	if c.user = user; user.External() {
		c.user, c.asks, c.external = user.Renewable(), user.Asks(), user.Backend != auth.Internal
	}
}

// Renewable reports whether a new secret can change the connection's rights.
func (c *Conn) Renewable() bool { return c.user.External() && c.mechanism != "EXTERNAL" }

// Renew logs the same user in with a new secret, and cancels the consumers that have lost their
// right. It waits for the backend and for queues. Errors are as for Login, and leave the rights as
// they were.
func (c *Conn) Renew(secret []byte) error {
	if c.mechanism == "EXTERNAL" {
		return ErrOtherMechanism
	}
	if err := c.login(c.mechanism, auth.Credentials{Name: c.loginName, Password: string(secret)}); err != nil {
		return err
	}
	c.reviewRights()
	return nil
}

// renew takes over the rights of a repeated login.
func (c *Conn) renew(user *auth.Identity) error {
	switch {
	case user.Key() != c.user.Key():
		return ErrOtherUser
	case !user.External():
		return nil
	case c.Access != nil && !user.AllowsVHost(c.VHost):
		return auth.Refused("the new secret gives no access to vhost '%s'", c.VHost)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.user.Renew(user)
	c.watchExpiry()
	return nil
}

// watchExpiry sets the timer of an open connection for the end of its rights. mu is held.
func (c *Conn) watchExpiry() {
	c.stopExpiry()
	if !c.isOpen || c.user == nil {
		return
	}
	if latest := c.user.Latest(); !latest.Expires.IsZero() {
		c.expiry = time.AfterFunc(time.Until(latest.Expires), func() { c.expire(latest) })
	}
}

// stopExpiry stops the timer. mu is held.
func (c *Conn) stopExpiry() {
	if c.expiry != nil {
		c.expiry.Stop()
	}
}

// expire ends the rights of a login, unless another has replaced it.
func (c *Conn) expire(login *auth.Identity) {
	stays := c.opts.KeepExpired && c.names.Label == "amqp091" && c.mechanism != "" // a Local cannot renew
	c.mu.Lock()
	current := c.user.Latest() == login
	if current && stays {
		c.user.Expire()
	}
	c.mu.Unlock()
	if !current {
		return
	}
	if c.srv.expired.Add(1); stays {
		c.Log.Warn("the credentials have expired, so operations are refused until they are renewed", "user", c.UserName())
	} else {
		c.End(ErrExpired)
	}
}

// ExpiredLogins returns how often the credentials of an open connection have expired.
func (s *Server) ExpiredLogins() uint64 { return s.expired.Load() }

// acceptAfterAsking is accept for a message whose permission only the user's provider knows. It
// first pushes the earlier messages, which need not wait for the answer.
func (p *Publisher) acceptAfterAsking() error {
	seq, confirming := p.seq, p.mode == ModeConfirm
	if confirming {
		if p.seq--; p.first == seq {
			p.first = 0
		}
	}
	p.Push(false)
	p.suspend()
	defer p.c.Resume()
	if confirming {
		p.seq, p.first = seq, seq
	}
	p.asking = true
	defer func() { p.asking = false }()
	return p.accept()
}

// mustAsk reports whether a check of the message's permissions would wait for the provider. It
// notes the checks that have passed.
func (p *Publisher) mustAsk() bool {
	r := &p.route
	if r.checkedIn != p.chunk {
		if !p.c.Cluster.KnowsWrite("exchange", r.exchange, nil) {
			return true
		}
		r.checkedIn = p.chunk
	}
	if r.foundIn != p.vhost {
		r.found, r.foundIn = p.vhost.Exchange(r.exchange), p.vhost
	}
	if !r.mayBeTopic() || p.anyTopic() {
		return false
	}
	unknown := func(key []byte) bool { return !p.c.Cluster.KnowsWrite(auth.KindTopic, r.exchange, key) }
	if r.topicIn != p.chunk && unknown(r.parsed.RoutingKey) {
		return true
	}
	r.topicIn = p.chunk
	return slices.ContainsFunc(p.props.keys, unknown)
}

// anyTopic reports whether an external user may use every routing key on the route's exchange. The
// answer lasts for a chunk, like that about the exchange.
func (p *Publisher) anyTopic() bool {
	r := &p.route
	if r.anyTopicIn != p.chunk {
		r.anyTopic = p.c.user.AllowsAllTopics(auth.Write, auth.Resource{Kind: "exchange", Name: r.exchange, VHost: p.c.VHost})
		r.anyTopicIn = p.chunk
	}
	return r.anyTopic
}
