package protocols

import (
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/teststomp"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestConnect(t *testing.T) {
	s := startSTOMP(t)
	s.dial().send("CONNECT|login: guest|passcode: guest").expect("CONNECTED|version:1.0|server:RabbitMQ/")
	s.dial().send("STOMP|accept-version:1.1,1.0,2|heart-beat:0,5").expect("CONNECTED|version:1.1|heart-beat:1000,0")
	for frame, want := range map[string]string{
		"CONNECT|accept-version:2":                 "message:Version mismatch",
		"CONNECT|login:guest|passcode:":            "Access refused for user 'guest'",
		"CONNECT|login:ann":                        "Missing login or passcode",
		"CONNECT|heart-beat:1":                     "the header 'heart-beat'",
		"CONNECT|host:localhost":                   "Virtual host 'localhost' access denied. The header 'host' names a virtual host",
		"SEND|destination:q":                       "You must log in",
		"CONNECT||" + strings.Repeat("x", 200_000): "the frame is larger than the limit of 102400",
	} {
		s.dial().send(frame).ends("ERROR|" + want)
	}
}

func TestSettings(t *testing.T) {
	s := startSTOMP(t, func(c *config.Config) {
		c.STOMP.ImplicitConnect, c.STOMP.NackRequeue, c.STOMP.TopicExchange = true, false, "amq.fanout"
	})
	c := s.dial().send("SUBSCRIBE|destination:/topic/a|ack:client|prefetch-count:1", "SEND|destination:/topic/b", "SEND|destination:/exchange/amq.fanout/c")
	c.send("NACK|message-id:" + c.expect("MESSAGE|destination:/topic/b")["message-id"]).expect("destination:/topic/c")
}

// A silent client gets heart-beats until it is dropped.
func TestSTOMPHeartbeats(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.Start(t, 1).Nodes[0]
		nc := must(memnet.Dial("tcp", n.STOMP()))
		defer nc.Close()
		c := stompClient{server{n.Node(), t}, teststomp.New(nc)}
		c.send("CONNECT|accept-version:1.2|heart-beat:1000,1000")
		c.ok(c.SetReadDeadline(time.Now().Add(testwait.Patience)))
		if b, err := io.ReadAll(c); err != nil || !strings.Contains(string(b), "\x00\n\n") {
			t.Errorf("%q, %v; want heart-beats and the end", b, err)
		}
	})
}

func TestErrors(t *testing.T) {
	s, long := startSTOMP(t), strings.Repeat("x", 256)
	c := s.connect()
	for frame, want := range map[string]string{
		"FLY":                                         "Bad command",
		"SEND":                                        "Missing destination",
		"SEND|destination:/queues/a":                  "Unknown destination",
		"SEND|destination:/topic/a/b":                 "Invalid destination",
		"SEND|destination:/temp-queue/a":              "Invalid destination",
		"SEND|destination:/queue/" + long:             "Invalid destination",
		"SEND|destination:q|type:" + long:             "Invalid header",
		"SEND|destination:q|" + long + ":":            "Invalid header",
		"SEND|destination:q|priority:256":             "Invalid header",
		"SEND|destination:q|transaction:t":            "Bad transaction",
		"SUBSCRIBE|destination:q|ack:never":           "Invalid header",
		"SUBSCRIBE|destination:q|x-expires:soon":      "Invalid header",
		"SUBSCRIBE|destination:/topic/a|durable:true": "Missing Header",
		"UNSUBSCRIBE|id:1":                            "No subscription",
		"ACK|id:T_1@@session-earlier@@1":              "Invalid header",
		"COMMIT":                                      "Missing transaction",
	} {
		c.send(frame + "|receipt:r").expect("ERROR|receipt-id:r|message:" + want)
	}
	s.holds("q", 0)
	c.send("SUBSCRIBE|destination:/exchange/none|x-queue-name:orphan|exclusive:false|receipt:r").ends("message:not_found|receipt-id:r")
	s.holds("orphan", -1)
	s.connect().send("SEND|destination:q|content-length:5000000").ends("the frame is larger than the limit of 4194304")
	s.connect().send("SEND|destination:q|user-id:ann").ends("message:precondition_failed")
}

func TestReceipts(t *testing.T) {
	s := startSTOMP(t)
	_, err := s.channel().QueueDeclare("q", true, false, false, false, amqp.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
	s.ok(err)
	c := s.connect().send("SEND|destination:q", "SEND|destination:q|persistent:true|receipt:1", "SEND|destination:q", "DISCONNECT|receipt:2")
	c.expect("RECEIPT|receipt-id:1")
	c.ends("RECEIPT|receipt-id:2")
	s.connect().send("SEND|destination:q|receipt:3", "SEND|destination:/topic/a|receipt:4").ends("ERROR|message:Message refused|receipt-id:3")
	s.holds("q", 3)
}

func TestProperties(t *testing.T) {
	s := startSTOMP(t)
	const headers = "content-type:a|content-encoding:b|persistent:true|priority:3|correlation-id:c|reply-to:/queue/d|expiration:9999999|" +
		"amqp-message-id:e|timestamp:7|type:f|user-id:guest|app-id:g|own:h"
	p := amqp.Publishing{ContentType: "a", ContentEncoding: "b", DeliveryMode: 2, Priority: 3, CorrelationId: "c", ReplyTo: "/queue/d",
		Expiration: "9999999", MessageId: "e", Timestamp: time.Unix(7, 0), Type: "f", UserId: "guest", AppId: "g", Headers: amqp.Table{"own": "h"},
		Body: []byte(strings.Repeat("large", 200_000))}
	s.connect().send("SEND|destination:/queue/a%2Fb|" + headers + "||" + string(p.Body)).disconnect()
	ch := s.channel()
	d, _, err := ch.Get("a/b", true)
	s.ok(err)
	for field, want := range reflect.ValueOf(p).Fields() {
		if got := reflect.ValueOf(d).FieldByName(field.Name); !reflect.DeepEqual(got.Interface(), want.Interface()) {
			t.Errorf("%s is wrong over AMQP", field.Name)
		}
	}
	s.ok(ch.Publish("", "a/b", false, false, p))
	s.connect().send("SUBSCRIBE|destination:/amq/queue/a%2Fb").expect("destination:/queue/a%2Fb|content-length:1000000|" + headers)
}

func TestSTOMPAckModes(t *testing.T) {
	s := startSTOMP(t)
	c := s.connect().send("SUBSCRIBE|id:a@@|destination:all|ack:client", "SUBSCRIBE|id:b|destination:one|ack:client-individual|x-queue-type:quorum")
	var ids []string
	for _, q := range []string{"one", "all", "one", "all", "one", "all"} {
		ids = append(ids, c.send("SEND|destination:" + q).expect("MESSAGE|redelivered:false")["ack"])
	}
	c.send("ACK|id:"+ids[3], "ACK|id:"+ids[3], "NACK|id:"+ids[4]).expect("subscription:b|redelivered:true|x-delivery-count:1")
	c.send("UNSUBSCRIBE|id:b", "ACK|id:"+ids[2]).disconnect()
	s.holds("all", 1)
	s.holds("one", 2)
}

func TestTransactions(t *testing.T) {
	s := startSTOMP(t)
	c := s.connect().send("SUBSCRIBE|destination:in|ack:client", "SEND|destination:in")
	id := c.expect("MESSAGE")["ack"]
	for _, tx := range []string{"|transaction:a", "|transaction:b"} {
		c.send("BEGIN"+tx, "ACK|id:"+id+tx, "SEND|destination:out|receipt:sent"+tx)
	}
	c.send("ABORT|transaction:a|receipt:aborted").expect("receipt-id:aborted")
	s.holds("out", 0)
	c.send("COMMIT|transaction:b").expect("receipt-id:sent")
	c.send("BEGIN|transaction:a", "SEND|destination:out|transaction:a", "SEND|destination:/exchange/none|transaction:a", "COMMIT|transaction:a").ends("NOT_FOUND")
	s.holds("in", 0)
	s.holds("out", 1)
}

func TestDurableSubscription(t *testing.T) {
	s := startSTOMP(t)
	const subscribe = "SUBSCRIBE|id:7|destination:/topic/a.b|durable:true|auto-delete:false"
	const queue = "stomp-subscription-3JYSWjz1m8bSfE2ic2f2XA" // as Erlang computes it
	s.connect().send(subscribe).disconnect()
	s.connect().send("SEND|destination:/topic/a.b||kept").disconnect()
	s.holds(queue, 1)
	c := s.connect().send(subscribe + "|receipt:r")
	c.expect("RECEIPT")
	c.expect("MESSAGE|subscription:7|kept")
	_, err := s.channel().QueueDelete(queue, false, false, false)
	s.ok(err)
	c.expect("ERROR|message:Server cancelled subscription|subscription:7")
	c.send(subscribe, "UNSUBSCRIBE|id:7|durable:true").disconnect()
	s.holds(queue, -1)
}

func TestTemporaryQueue(t *testing.T) {
	s := startSTOMP(t)
	c, service := s.connect(), s.connect().send("SUBSCRIBE|destination:service")
	for range 2 {
		c.send("SEND|destination:service|reply-to:/temp-queue/t")
		service.send("SEND|destination:" + service.expect("reply-to:/reply-queue/")["reply-to"] + "||answer")
		c.expect("subscription:/temp-queue/t|answer")
	}
}

func TestStream(t *testing.T) {
	s := startSTOMP(t)
	c := s.connect()
	for i := range 3 {
		c.send(fmt.Sprint("SEND|destination:log|x-queue-type:stream|receipt:|x-stream-filter-value:", i)).expect("RECEIPT")
	}
	for from, first := range map[string]int{"first": 0, "offset=1": 1, "timestamp=1": 0, "first|x-stream-filter:2,9": 2} {
		c := s.connect().send("SUBSCRIBE|destination:log|ack:client|prefetch-count:1|x-stream-offset:" + from)
		for i := first; i < 3; i++ {
			c.send("ACK|id:" + c.expect(fmt.Sprintf("x-stream-offset:%d|x-stream-filter-value:%[1]d", i))["ack"])
		}
	}
}

func TestWebSocket(t *testing.T) {
	s := startSTOMP(t, func(c *config.Config) { c.STOMP.HTTPLogin = true })
	var c *websocket.Conn
	write := func(head, body string) {
		for _, b := range []byte(teststomp.Frame(head, body)) { // a frame may span messages
			s.ok(c.Write(t.Context(), websocket.MessageBinary, []byte{b}))
		}
	}
	read := func(kind websocket.MessageType, want string) {
		testwait.Returned(t, want, func() {
			if got, b, err := c.Read(t.Context()); got != kind || !strings.Contains(string(b), want) || strings.Count(string(b), "\x00") != 1 {
				t.Errorf("%v %q, %v; want %v with one frame and %q", got, b, err, kind, want)
			}
		})
	}
	for _, x := range [][4]string{
		{"Origin", "https://foreign.example", "", "must send login and passcode"},
		{"Origin", "https://foreign.example", "|login:guest", "must send login and passcode"},
		{"Origin", "https://foreign.example", "|login:guest|passcode:guest", "Access refused"},
		{"X-Forwarded-For", "192.0.2.1", "", "Access refused"},
		{"Authorization", "Basic YW5uOng=", "", "Access refused for user 'ann'"},
		{"Origin", "http://localhost:3000", "", "CONNECTED"},
	} {
		var err error
		c, _, err = websocket.Dial(t.Context(), "ws://"+s.ProtocolAddrs("web_stomp", false)[0]+"/ws", &websocket.DialOptions{HTTPHeader: http.Header{x[0]: {x[1]}}})
		s.ok(err)
		defer c.CloseNow()
		write("CONNECT"+x[2], "")
		read(websocket.MessageText, x[3])
	}
	write("SEND|destination:q", "é")
	write("SEND|destination:q", "\xff")
	write("SUBSCRIBE|destination:q", "")
	read(websocket.MessageText, "é")
	read(websocket.MessageBinary, "\xff")
	s.ok(c.Close(websocket.StatusNormalClosure, ""))
}
