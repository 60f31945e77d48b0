package protocols

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire10"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// streamHandshake returns the frames of a client that asks for a heartbeat of 4 s.
func streamHandshake() [][]byte {
	return [][]byte{
		ws.AppendFrame(nil, ws.PeerProperties, uint32(1)),
		ws.AppendFrame(nil, ws.SASLAuthenticate, uint32(2), "PLAIN", []byte("\x00guest\x00guest")),
		ws.AppendFrame(nil, ws.Tune, uint32(0), uint32(4)),
		ws.AppendFrame(nil, ws.Open, uint32(3), "/"),
	}
}

// A client asks for an interval of 4 s, and then is silent. It stays for as long as on RabbitMQ at best.
func TestSilentClientsStay(t *testing.T) {
	t.Parallel()
	login, _, _ := bytes.Cut(test10.Handshake("guest"), []byte(wire10.HeaderAMQP))
	open := (&wire10.Open{FrameMax: 512, IdleTimeout: 4000}).Append(append(login, wire10.HeaderAMQP...), 0)
	connect := (&mq.Connect{Version: mq.V5, CleanStart: true, KeepAlive: 4, User: []byte("guest"), Password: []byte("guest")}).Append(nil)
	for name, c := range map[string]struct {
		address func(*testcluster.Node) string
		like    bool
		steps   [][]byte // 8 s apart
		stays   time.Duration
		last    string // what the server's output ends with
	}{
		"AMQP 1.0":           {(*testcluster.Node).AMQP, false, [][]byte{open}, 3 * time.Minute, wire10.Heartbeat},
		"STOMP":              {(*testcluster.Node).STOMP, false, [][]byte{[]byte("CONNECT\nheart-beat:4000,0\n\n\x00")}, 12 * time.Second, ""},
		"MQTT":               {(*testcluster.Node).MQTT, false, [][]byte{connect}, 6 * time.Second, ""},
		"MQTT like RabbitMQ": {(*testcluster.Node).MQTT, true, [][]byte{connect}, 9 * time.Second, ""},
		"stream":             {(*testcluster.Node).Stream, false, [][]byte{bytes.Join(streamHandshake(), nil)}, 12 * time.Second, ""},
		"slow handshake":     {(*testcluster.Node).Stream, true, streamHandshake(), 12 * time.Second, ""},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				site := testcluster.Start(t, 1, func(cfg *config.Config) { cfg.AMQP.LikeRabbitMQ = c.like })
				nc := must(site.Dial(t.Context(), c.address(site.Nodes[0])))
				defer nc.Close()
				for i, step := range c.steps {
					if i > 0 {
						time.Sleep(8 * time.Second) // just within the handshake's timeout
					}
					must(nc.Write(step))
				}
				began := time.Now()
				got, _ := io.ReadAll(nc) // a reset ends it too
				if silent := time.Since(began); silent < c.stays || silent > c.stays+time.Second {
					t.Errorf("dropped after %v, want %v", silent, c.stays)
				}
				if !bytes.HasSuffix(got, []byte(c.last)) {
					t.Errorf("got %q, want %q at the end", got, c.last)
				}
			})
		})
	}
}
