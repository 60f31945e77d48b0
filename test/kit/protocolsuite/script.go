package protocolsuite

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// Script is a protocol as bytes that are sent without waiting for answers. Thousands of clients can
// share them, and stop at any point.
type Script struct {
	// Publish logs in, with the user's name as the password, and publishes one persistent message.
	// The queue must be bound to amq.topic by its name.
	Publish func(user, queue string, body []byte) []byte
	// Confirm is a part of the server's confirm, and of nothing before it.
	Confirm string
}

// Scripts has the script of each protocol by its Driver.Title.
var Scripts = map[string]Script{
	"AMQP 0-9-1": {Confirm: "\x00\x3c\x00\x50", Publish: func(user, queue string, body []byte) []byte {
		const frameMax = 128 << 10
		b := wire.AppendPublish(handshake091(user, frameMax), 1, "", queue, false)
		return wire.AppendBody(wire.AppendContentHeader(b, 1, wire.ClassBasic, uint64(len(body)), persistent), 1, body, frameMax)
	}},
	"AMQP 1-0": {Confirm: "\x00\x53\x24", Publish: func(user, queue string, body []byte) []byte {
		link := wire10.Attach{Name: "l", Target: &wire10.Terminus{Address: convert.QueueAddress(queue)}}
		c := test10.Client{Out: link.Append(test10.Handshake(user), 0)}
		c.Send(wire10.Transfer{}, wire10.AppendData([]byte(durableHeader), body))
		return c.Out
	}},
	"MQTT 5-0": {Confirm: "\x40\x02\x00\x01", Publish: func(user, queue string, body []byte) []byte {
		login := wiremqtt.Connect{Version: wiremqtt.V5, CleanStart: true, User: []byte(user), Password: []byte(user)}
		m := wiremqtt.Publish{ID: 1, Message: wiremqtt.Message{Topic: []byte(topicOf(queue)), Payload: body, QoS: 1}}
		return m.Append(login.Append(nil), wiremqtt.V5)
	}},
	"STOMP 1.2": {Confirm: "RECEIPT\n", Publish: func(user, queue string, body []byte) []byte {
		head := fmt.Sprintf("SEND|destination:/amq/queue/%s|persistent:true|receipt:r|content-length:%d", queue, len(body))
		return []byte(teststomp.Frame("CONNECT|accept-version:1.2|login:"+user+"|passcode:"+user, "") + teststomp.Frame(head, string(body)))
	}},
	"stream": {Confirm: "\x00\x03\x00\x01\x00\x00\x00\x00\x01", Publish: func(user, queue string, body []byte) []byte {
		b := ws.AppendFrame(streamLogin(user), ws.Open, uint32(0), "/")
		return ws.AppendPublish(ws.AppendFrame(b, ws.DeclarePublisher, uint32(0), uint8(0), "", queue), 0, 1, body)
	}},
}

// UnfinishedLogin returns most of a login of 60 kB.
func (s Script) UnfinishedLogin() []byte {
	return s.Publish(strings.Repeat("x", 30_000), "q", nil)[:59_000]
}

// Play sends b on nc, and returns when the server has confirmed it or ended the connection.
func (s Script) Play(nc net.Conn, b []byte) error {
	_ = nc.SetDeadline(time.Now().Add(3 * Patience)) // a closed socket fails the write, too
	_, err := nc.Write(b)
	var answer []byte
	for part := make([]byte, 512); !bytes.Contains(answer, []byte(s.Confirm)); {
		if err != nil {
			return fmt.Errorf("%w after %q", err, answer)
		}
		var n int
		n, err = nc.Read(part)
		answer = append(answer, part[:n]...)
	}
	return nil
}
