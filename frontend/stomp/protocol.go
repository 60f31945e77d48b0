package stomp

import (
	"cmp"
	"fmt"

	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/frontend"
)

// Options configures the protocol. A zero field takes its default.
type Options struct {
	// AlwaysPasswords accepts them even if frontend.Options.Mechanisms lacks PLAIN.
	AlwaysPasswords bool
	// Server is the server header of CONNECTED. Default: none.
	Server string
	// VHost is for clients that send no host header. Default: /.
	VHost string
	// User and Password are for clients that send no credentials. Default: they are refused.
	User, Password string
	// CertLogin takes the user of a client without a login header from its certificate, and
	// HTTPLogin from the basic authentication of its WebSocket.
	CertLogin, HTTPLogin bool
	// ImplicitConnect lets a client omit CONNECT.
	ImplicitConnect bool
	// TopicExchange is the exchange of /topic destinations. Default: amq.topic.
	TopicExchange string
	// NackDrops makes a NACK without a requeue header drop or dead-letter the message.
	NackDrops bool
	// FrameMax is the largest frame that a client may send, in bytes. Default: 4 MiB.
	FrameMax uint32
	// MaxConnectSize is FrameMax before the login. Default: wirestomp.MaxHead.
	MaxConnectSize int
	// Binary makes all WebSocket messages binary, not only those that are not valid UTF-8.
	Binary bool
}

// New returns the protocol.
func New(o Options) frontend.Protocol {
	o.VHost, o.FrameMax = cmp.Or(o.VHost, "/"), cmp.Or(o.FrameMax, 4<<20)
	return &protocol{Options: o, topics: []byte(cmp.Or(o.TopicExchange, "amq.topic"))}
}

type protocol struct {
	Options
	topics []byte // the exchange
}

func (*protocol) Names() *frontend.Names { return namesOf(wirestomp.V12, false) }

func namesOf(v wirestomp.Version, web bool) *frontend.Names {
	name := "STOMP"
	if web {
		name = "Web STOMP"
	}
	return &frontend.Names{Service: "STOMP", Label: "stomp", Title: name + " " + v.String(), Term: fmt.Sprintf("{'%s',%q}", name, v)}
}

func (p *protocol) NewClient(c *frontend.Conn) frontend.Client {
	if c.FrameMax, c.ChannelMax = p.FrameMax, 1; c.Web != nil {
		c.Web.Textual = true
	}
	return &conn{Conn: c, opts: p, frame: wirestomp.Parser{MaxFrame: cmp.Or(p.MaxConnectSize, wirestomp.MaxHead)}}
}
