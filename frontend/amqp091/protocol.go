package amqp091

import (
	"cmp"
	"fmt"
	"math"
	"runtime"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

// Service is the name of the protocol's listeners, for [frontend.Server.Addrs].
const Service = "AMQP"

// Options configures what the handshake offers. A zero field takes its default.
type Options struct {
	// Product and Version go into the server properties. Clients depend on them: kombu changes its
	// use of basic.qos unless the product is RabbitMQ, and tools parse the version as three
	// numbers. Defaults: RabbitMQ, 4.2.0.
	Product, Version string
	// Release names this program and its version in the platform property. Default: brokerd.
	Release string
	// ChannelMax bounds the open channels of a connection. Default: 2047.
	ChannelMax uint16
	// FrameMax is the largest frame in bytes, overhead included, at least 4096. Default: 131072.
	FrameMax uint32
	// Heartbeat is the proposed interval, in whole seconds up to 65535; negative proposes none. The
	// client's answer decides. Default: 60 s.
	Heartbeat time.Duration
}

// Protocol implements frontend.Protocol for AMQP 0-9-1.
type Protocol struct{ opts Options }

// New returns the protocol. It fails if an option is out of range.
func New(o Options) (*Protocol, error) {
	o.Product = cmp.Or(o.Product, "RabbitMQ")
	o.Version = cmp.Or(o.Version, "4.2.0")
	o.Release = cmp.Or(o.Release, "brokerd")
	o.ChannelMax = cmp.Or(o.ChannelMax, 2047)
	o.FrameMax = cmp.Or(o.FrameMax, 131072)
	o.Heartbeat = cmp.Or(o.Heartbeat, 60*time.Second)
	switch {
	case o.FrameMax < wire.FrameMinSize || o.FrameMax > math.MaxInt32:
		return nil, fmt.Errorf("frame max %d is not within %d and %d", o.FrameMax, wire.FrameMinSize, math.MaxInt32)
	case o.Heartbeat > math.MaxUint16*time.Second:
		return nil, fmt.Errorf("heartbeat %v is longer than %d s", o.Heartbeat, math.MaxUint16)
	}
	return &Protocol{o}, nil
}

var names = frontend.Names{Service: Service, Label: "amqp091", Title: "AMQP 0-9-1", Term: "{0,9,1}"}

// Names implements frontend.Protocol.
func (*Protocol) Names() *frontend.Names { return &names }

// NewClient implements frontend.Protocol.
func (p *Protocol) NewClient(c *frontend.Conn) frontend.Client {
	c.FrameMax = initialFrameMax
	return &conn{Conn: c, protocol: p, channels: make(map[uint16]*channel)}
}

// heartbeatSeconds is the proposal of connection.tune.
func (o *Options) heartbeatSeconds() uint16 {
	if o.Heartbeat < 0 {
		return 0
	}
	return uint16((o.Heartbeat + time.Second - 1) / time.Second)
}

// serverProperties is what connection.start tells clients. A client of protocol 0-8 knows no
// capabilities.
func (o *Options) serverProperties(clusterName, clusterID string, capable bool) wire.Table {
	var caps wire.Table
	if capable {
		for _, name := range []string{"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify",
			"connection.blocked", "consumer_priorities", "authentication_failure_close", "per_consumer_qos", "direct_reply_to"} {
			caps = append(caps, wire.Field{Name: name, Value: wire.Bool(true)})
		}
	}
	return wire.Table{
		{Name: "capabilities", Value: wire.TableValue(caps)},
		{Name: "cluster_id", Value: wire.String(clusterID)},
		{Name: "cluster_name", Value: wire.String(clusterName)},
		{Name: "copyright", Value: wire.String("Copyright (c) the brokerd authors")},
		{Name: "information", Value: wire.String("Licensed under the Apache License 2.0")},
		{Name: "platform", Value: wire.String(o.Release + " " + runtime.Version())},
		{Name: "product", Value: wire.String(o.Product)},
		{Name: "version", Value: wire.String(o.Version)},
	}
}
