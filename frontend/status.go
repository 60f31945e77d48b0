package frontend

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Status reports lock one connection or channel at a time, for a few loads each, so monitoring does
// not stall messages.

// maxClientProperties bounds the client properties that are kept of a connection, in bytes. Longer
// ones are not shown.
const maxClientProperties = 4 << 10

// ConnectionState says whether the server reads from a connection.
type ConnectionState uint8

const (
	ConnectionRunning ConnectionState = iota // reading
	// paused: the client publishes too fast or reads too slowly
	ConnectionFlow
	ConnectionBlocked // paused by an alarm
)

// ConnectionStatus is a snapshot of a connection and its stats.
type ConnectionStatus struct {
	Connection
	ContainerID    string // of a SessionClient
	State          ConnectionState
	HeldBy         string // see Hold.Reason
	ChannelMax     uint16
	Received, Sent uint64 // bytes
	Reads, Writes  uint64 // number of reads and writes
	// ReceiveRate and SendRate are bytes per second between status reports at least a second apart.
	ReceiveRate, SendRate float64
	Counts                msgstat.Counts

	properties []byte
}

// ClientProperties returns the properties from the handshake, nil if they were too long to keep.
func (s *ConnectionStatus) ClientProperties() wire.Table {
	t, _ := wire.ParseTable(s.properties) // they were parsed before
	return t
}

// ChannelStatus is a snapshot of a channel and its stats.
type ChannelStatus struct {
	Connection    uint64 // id
	Title         string // of the connection
	User, VHost   string
	Since         time.Time // when the connection was opened
	Number        uint16
	Consumers     int
	Prefetch      int // limit of each future consumer, 0 for none
	Global        int // prefetch of all consumers together, 0 for no limit
	Unacked       uint64
	Unconfirmed   uint64
	Uncommitted   uint64
	Confirms      bool // confirm mode
	Transactional bool
	Counts        msgstat.Counts
}

// ConsumerStatus is a snapshot of a consumer and its stats.
type ConsumerStatus struct {
	Connection  uint64 // id
	Title       string // of the connection
	ClientName  string // what the client calls the connection, may be empty
	User, VHost string
	Channel     uint16
	Tag, Queue  string
	NoAck       bool
	Exclusive   bool
	Prefetch    int  // 0 for no limit
	Metered     bool // the client paces deliveries by credit instead of a prefetch limit
	Priority    int32
	Unacked     uint64
	Delivered   uint64
	Timeout     time.Duration  // for acknowledgements, 0 for no limit
	Lease       time.Duration  // 0 for none
	Expired     int            // deliveries whose leases have ended and that it has not settled
	LosesLeases bool           // most of its leases expire, or Expired uses up its prefetch
	AckTime     *time.Duration // mean time until it settles a delivery; nil before the first
	SettledAgo  time.Duration  // since it last settled a delivery, or else since it connected
	LongestHeld time.Duration  // age of its oldest unsettled delivery
	Activity    queue.Activity
	Arguments   wire.Table
}

// traffic holds a connection's byte counts at the last status report, for rates. Conn.mu guards it.
type traffic struct {
	at             time.Time
	received, sent uint64
	rates          [2]float64
}

// rate returns bytes per second.
func (t *traffic) rate(now, born time.Time, received, sent uint64) [2]float64 {
	if t.at.IsZero() {
		t.at = born
	}
	if passed := now.Sub(t.at); passed >= time.Second || t.at.Equal(born) && passed > 0 {
		t.rates = [2]float64{float64(received-t.received) / passed.Seconds(), float64(sent-t.sent) / passed.Seconds()}
		t.at, t.received, t.sent = now, received, sent
	}
	return t.rates
}

// openConns returns the connections that are open.
func (s *Server) openConns() []*Conn {
	return slices.DeleteFunc(s.allConns(), func(c *Conn) bool { return !c.ready() })
}

func (s *Server) allConns() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*Conn, 0, len(s.conns))
	for c := range s.conns {
		all = append(all, c)
	}
	return all
}

// OpenConnection refers to a connection that was open when it was listed.
type OpenConnection struct {
	Title string // see Connection.Title
	conn  *Conn
}

// OpenConnections returns the matching open connections, sorted by title. It is much cheaper than
// calling Status for each.
func (s *Server) OpenConnections(match func(Connection) bool) []OpenConnection {
	open := s.openConns()
	list := make([]OpenConnection, 0, len(open))
	for _, c := range open {
		if d := c.describe(); match(d) {
			list = append(list, OpenConnection{d.title, c})
		}
	}
	slices.SortFunc(list, func(a, b OpenConnection) int {
		return cmp.Or(strings.Compare(a.Title, b.Title), cmp.Compare(a.conn.id, b.conn.id))
	})
	return list
}

// Status returns a snapshot of the connection.
func (o *OpenConnection) Status() ConnectionStatus {
	c := o.conn
	st := ConnectionStatus{Connection: c.describe(), ChannelMax: c.ChannelMax, properties: c.properties,
		Received: c.received.Load(), Reads: c.reads.Load(), Counts: c.counts()}
	st.Sent, st.Writes = c.Out.Sent()
	if s, ok := c.client.(SessionClient); ok {
		st.ContainerID = s.ContainerID()
	}
	held := c.heldBy()
	switch st.HeldBy = held.Reason; {
	case c.blocked.Load(), held.Blocked:
		st.State = ConnectionBlocked
	case c.paused.Load() > 0, held.Reason != "":
		st.State = ConnectionFlow
	}
	c.mu.Lock()
	rates := c.traffic.rate(time.Now(), c.born, st.Received, st.Sent)
	c.mu.Unlock()
	st.ReceiveRate, st.SendRate = rates[0], rates[1]
	return st
}

// Traffic sums the counts of a virtual host's connections since the server started.
type Traffic struct {
	Counts         msgstat.Counts
	Received, Sent uint64 // bytes
}

func (t *Traffic) add(c *Conn) {
	sent, _ := c.Out.Sent()
	t.sum(Traffic{c.counts(), c.received.Load(), sent})
}

func (t *Traffic) sum(o Traffic) {
	t.Counts.Add(o.Counts)
	t.Received += o.Received
	t.Sent += o.Sent
}

// VHostTraffic returns the traffic by virtual host, and forgets that of deleted ones.
func (s *Server) VHostTraffic(exists func(meta.VHostIdentity) bool) map[string]Traffic {
	sums := make(map[string]Traffic)
	s.mu.Lock()
	for vhost, t := range s.past {
		if exists(vhost) {
			sums[vhost.Name] = t
		} else {
			delete(s.past, vhost)
		}
	}
	s.mu.Unlock()
	for _, c := range s.openConns() {
		if exists(c.vhostIdentity()) {
			t := sums[c.VHost]
			t.add(c)
			sums[c.VHost] = t
		}
	}
	return sums
}

func (c *Conn) vhostIdentity() meta.VHostIdentity {
	return meta.VHostIdentity{Name: c.VHost, ID: c.Cluster.VHostID()}
}

// keepTraffic adds the final counts of a connection. mu is held.
func (s *Server) keepTraffic(vhost meta.VHostIdentity, last Traffic) {
	t := s.past[vhost]
	t.sum(last)
	if s.past == nil {
		s.past = make(map[meta.VHostIdentity]Traffic)
	}
	s.past[vhost] = t
}

// channelsOf returns the open channels of a connection.
func (c *Conn) channelsOf() []*Channel {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.listed)
}

// OpenChannel refers to a channel that was open when it was listed.
type OpenChannel struct {
	Title  string // of the connection
	Number uint16
	conn   *Conn
	open   *Channel
}

// OpenChannels returns the open channels of the connections for which match returns true, by title
// and number.
func (s *Server) OpenChannels(match func(Connection) bool) []OpenChannel {
	var list []OpenChannel
	for _, c := range s.openConns() {
		d := c.describe()
		if !match(d) {
			continue
		}
		for _, o := range c.channelsOf() {
			list = append(list, OpenChannel{Title: d.title, Number: o.id, conn: c, open: o})
		}
	}
	slices.SortFunc(list, func(a, b OpenChannel) int {
		return cmp.Or(strings.Compare(a.Title, b.Title), cmp.Compare(a.conn.id, b.conn.id), cmp.Compare(a.Number, b.Number))
	})
	return list
}

// Status returns a snapshot of the channel.
func (k *OpenChannel) Status() ChannelStatus {
	c, o := k.conn, k.open
	st := ChannelStatus{Connection: c.id, Title: k.Title, User: c.UserName(), VHost: c.VHost, Since: c.born, Number: o.id, Counts: o.counts()}
	publishers, _ := o.publishing()
	for _, p := range publishers {
		switch Mode(p.stats.mode.Load()) {
		case ModeConfirm:
			answered := p.stats.answered()
			st.Confirms = true
			st.Unconfirmed += max(p.stats.sequence.Load(), answered) - answered
		case ModeTx:
			st.Transactional = true
			st.Uncommitted += p.stats.uncommitted.Load()
		}
	}
	o.Deliveries.mu.Lock()
	defer o.Deliveries.mu.Unlock()
	st.Consumers = len(o.Deliveries.consumers)
	if o.Deliveries.reply != nil {
		st.Consumers++
	}
	st.Prefetch, st.Global, st.Unacked = o.Deliveries.prefetch, o.Deliveries.limiter.limit, o.Deliveries.tally.unacked
	return st
}

// ConsumerStatuses returns the consumers on the connections for which match returns true, in no
// particular order. Those that wait for direct replies have no queue and are not among them.
func (s *Server) ConsumerStatuses(match func(Connection) bool) []ConsumerStatus {
	var list []ConsumerStatus
	for _, c := range s.openConns() {
		d := c.describe()
		if !match(d) {
			continue
		}
		title := d.title
		for _, o := range c.channelsOf() {
			first := len(list)
			o.Deliveries.mu.Lock()
			consumers := slices.Collect(maps.Values(o.Deliveries.consumers))
			now := o.Deliveries.age()
			held := o.Deliveries.longestHeld(now)
			for _, k := range consumers {
				st := ConsumerStatus{Connection: c.id, Title: title, User: c.UserName(), VHost: c.VHost, Channel: o.id,
					Tag: k.Tag, Queue: k.queue, NoAck: k.NoAck, Exclusive: k.Exclusive, Prefetch: k.Prefetch, Metered: k.Metered, Priority: k.Priority,
					Unacked: k.unacked, Delivered: k.delivered, Activity: k.Activity(), ClientName: d.Name, Expired: o.Deliveries.leases.lateOf(k)}
				st.LongestHeld = held[k]
				k.times.describe(&st, now)
				st.Arguments, _ = wire.ParseTable(k.arguments) // they were parsed before
				list = append(list, st)
			}
			o.Deliveries.mu.Unlock()
			for i, k := range consumers {
				limit := o.Deliveries.limitOf(ackTimeoutKey{k.handle, k})
				list[first+i].Timeout, list[first+i].Lease = limit.timeout, limit.lease
			}
		}
	}
	return list
}

// Consumers returns the number of consumers, without those that wait for direct replies.
func (s *Server) Consumers() (n int) {
	for _, some := range s.consumersByProtocol() {
		n += some
	}
	return n
}

// consumersByProtocol is Consumers by Names.Label.
func (s *Server) consumersByProtocol() map[string]int {
	n := make(map[string]int)
	for _, c := range s.openConns() {
		for _, o := range c.channelsOf() {
			o.Deliveries.mu.Lock()
			n[c.names.Label] += len(o.Deliveries.consumers)
			o.Deliveries.mu.Unlock()
		}
	}
	return n
}
