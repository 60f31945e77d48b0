package wiremqtt

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	paho5 "github.com/eclipse/paho.golang/packets"
	paho3 "github.com/eclipse/paho.mqtt.golang/packets"
)

type encoder interface {
	Append([]byte, Version) []byte
}

// connect gives Connect the methods of the other packets.
type connect struct{ Connect }

func (c *connect) Parse(p Packet, _ Version) error   { return c.Connect.Parse(p) }
func (c *connect) Append(b []byte, _ Version) []byte { return c.Connect.Append(b) }

func parse(b []byte, v Version) (encoder, error) {
	p, size, err := Split(b)
	if err != nil || size != len(b) {
		return nil, errors.Join(err, errors.New("not one packet"))
	}
	var m interface {
		encoder
		Parse(Packet, Version) error
	}
	switch p.Type {
	case TypeConnect:
		m = new(connect)
	case TypeConnack:
		m = new(Connack)
	case TypePublish:
		m = new(Publish)
	case TypeSubscribe, TypeUnsubscribe:
		m = new(Subscribe)
	case TypeSuback, TypeUnsuback:
		m = new(Suback)
	default:
		m = new(Ack)
	}
	return m, m.Parse(p, v)
}

func request(t Type, p Properties, o Options) *Subscribe {
	s := &Subscribe{Type: t, ID: 7, Properties: p}
	s.Add("a/+", o)
	return s
}

type sample struct {
	version Version
	ours    encoder
	paho    []byte
}

// samples returns equal packets, as this package and as Paho's clients build them.
func samples() (list []sample) {
	add3 := func(ours encoder, p paho3.ControlPacket) {
		var b bytes.Buffer
		_ = p.Write(&b)
		list = append(list, sample{V311, ours, b.Bytes()})
	}
	add5 := func(ours encoder, p paho5.Packet) {
		var b bytes.Buffer
		_, _ = p.WriteTo(&b)
		list = append(list, sample{V5, ours, b.Bytes()})
	}
	head := func(t, qos byte) paho3.FixedHeader { return paho3.FixedHeader{MessageType: t, Qos: qos} }
	var none Properties
	x, m := []byte("x"), Message{Topic: []byte("a/ü"), Payload: make([]byte, 300), QoS: 2, Retain: true}
	for _, v := range []Version{V31, V311} {
		add3(&connect{Connect{Version: v, CleanStart: true, KeepAlive: 300, ClientID: []byte("id"), Will: m, User: []byte("u"), Password: x}},
			&paho3.ConnectPacket{FixedHeader: head(paho3.Connect, 0), ProtocolName: map[Version]string{3: "MQIsdp", 4: "MQTT"}[v], ProtocolVersion: byte(v),
				CleanSession: true, Keepalive: 300, ClientIdentifier: "id", WillFlag: true, WillQos: 2, WillRetain: true, WillTopic: "a/ü",
				WillMessage: m.Payload, UsernameFlag: true, Username: "u", PasswordFlag: true, Password: x})
	}
	add3(&Connack{Reason: BadCredentials}, &paho3.ConnackPacket{FixedHeader: head(paho3.Connack, 0), ReturnCode: paho3.ErrRefusedBadUsernameOrPassword})
	add3(&Publish{m, 258, true}, &paho3.PublishPacket{FixedHeader: paho3.FixedHeader{MessageType: paho3.Publish, Qos: 2, Dup: true, Retain: true},
		TopicName: "a/ü", MessageID: 258, Payload: m.Payload})
	add3(&Ack{Type: TypePubrel, ID: 258}, &paho3.PubrelPacket{FixedHeader: head(paho3.Pubrel, 1), MessageID: 258})
	add3(&Ack{Type: TypeDisconnect}, paho3.NewControlPacket(paho3.Disconnect))
	add3(request(TypeSubscribe, nil, 1), &paho3.SubscribePacket{FixedHeader: head(paho3.Subscribe, 1), MessageID: 7, Topics: []string{"a/+"}, Qoss: []byte{1}})
	add3(&Suback{TypeSuback, 7, nil, []byte{1, 0x80}}, &paho3.SubackPacket{FixedHeader: head(paho3.Suback, 0), MessageID: 7, ReturnCodes: []byte{1, 0x80}})
	add3(&Suback{Type: TypeUnsuback, ID: 7}, &paho3.UnsubackPacket{FixedHeader: head(paho3.Unsuback, 0), MessageID: 7})

	m.Properties = none.AddNumber(WillDelay, 5)
	add5(&connect{Connect{Version: V5, Properties: none.AddNumber(SessionExpiry, 70000), Will: m, Password: x}},
		&paho5.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, Properties: &paho5.Properties{SessionExpiryInterval: new(uint32(70000))},
			WillFlag: true, WillQOS: 2, WillRetain: true, WillTopic: "a/ü", WillMessage: m.Payload,
			WillProperties: &paho5.Properties{WillDelayInterval: new(uint32(5))}, PasswordFlag: true, Password: x})
	add5(&Connack{true, Success, none.AddNumber(ReceiveMaximum, 300).AddNumber(TopicAliasMaximum, 2).AddNumber(MaximumPacketSize, 99).AddData(AssignedClientID, x)},
		&paho5.Connack{SessionPresent: true, Properties: &paho5.Properties{ReceiveMaximum: new(uint16(300)), TopicAliasMaximum: new(uint16(2)),
			MaximumPacketSize: new(uint32(99)), AssignedClientID: "x"}})
	m.Properties = none.AddNumber(PayloadFormat, 1).AddNumber(MessageExpiry, 9).AddData(ContentType, x).AddData(ResponseTopic, []byte("r")).
		AddData(CorrelationData, []byte{0xff}).AddNumber(TopicAlias, 3).AddNumber(SubscriptionID, 1<<28-1).Add(Property{ID: UserProperty, Name: x})
	add5(&Publish{m, 258, false}, &paho5.Publish{Topic: "a/ü", Payload: m.Payload, QoS: 2, Retain: true, PacketID: 258, Properties: &paho5.Properties{
		PayloadFormat: new(byte(1)), MessageExpiry: new(uint32(9)), ContentType: "x", ResponseTopic: "r", CorrelationData: []byte{0xff},
		TopicAlias: new(uint16(3)), SubscriptionIdentifier: new(1<<28 - 1), User: []paho5.User{{Key: "x"}}}})
	why, pahoWhy := none.AddData(ReasonString, x), &paho5.Properties{ReasonString: "x"}
	add5(&Ack{TypePuback, 7, QuotaExceeded, why}, &paho5.Puback{PacketID: 7, ReasonCode: paho5.PubackQuotaExceeded, Properties: pahoWhy})
	add5(&Ack{TypeDisconnect, 0, SessionTakenOver, why}, &paho5.Disconnect{ReasonCode: paho5.DisconnectSessionTakenOver, Properties: pahoWhy})
	add5(request(TypeSubscribe, none.AddNumber(SubscriptionID, 128), 2|NoLocal|RetainedNever), &paho5.Subscribe{PacketID: 7,
		Properties: &paho5.Properties{SubscriptionIdentifier: new(128)}, Subscriptions: []paho5.SubOptions{{Topic: "a/+", QoS: 2, NoLocal: true, RetainHandling: 2}}})
	add5(request(TypeUnsubscribe, nil, 0), &paho5.Unsubscribe{PacketID: 7, Topics: []string{"a/+"}})
	add5(&Suback{TypeUnsuback, 7, why, []byte{0, 0x11}}, &paho5.Unsuback{PacketID: 7, Reasons: []byte{0, 0x11}, Properties: pahoWhy})
	return list
}

func TestAgainstPaho(t *testing.T) {
	t.Parallel()
	for _, s := range samples() {
		if got := s.ours.Append([]byte("!"), s.version)[1:]; !bytes.Equal(got, s.paho) {
			t.Errorf("%T in version %d is %.70x, Paho's is %.70x", s.ours, s.version, got, s.paho)
		} else if got, err := parse(s.paho, s.version); err != nil || fmt.Sprint(got) != fmt.Sprint(s.ours) {
			t.Errorf("parsed %v, %v; want %v", got, err, s.ours)
		}
		for n := range s.paho {
			if _, size, err := Split(s.paho[:n]); err != nil || size <= n || size > len(s.paho) {
				t.Errorf("%d of %d bytes: size %d, %v", n, len(s.paho), size, err)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first byte
		body  string
		want  Reason
	}{
		"level 6":               {0x10, "\x00\x04MQTT\x06", UnsupportedVersion},
		"reserved connect flag": {0x10, "\x00\x04MQTT\x04\x01\x00\x00\x00\x00", MalformedPacket},
		"will QoS without will": {0x10, "\x00\x04MQTT\x04\x08\x00\x00\x00\x00", MalformedPacket},
		"receive maximum 0":     {0x10, "\x00\x04MQTT\x05\x00\x00\x00\x03\x21\x00\x00\x00\x00", ProtocolError},
		"QoS 3":                 {0x36, "\x00\x01a\x00\x01\x00", MalformedPacket},
		"DUP at QoS 0":          {0x38, "\x00\x01a\x00", MalformedPacket},
		"packet id 0":           {0x32, "\x00\x01a\x00\x00\x00", ProtocolError},
		"wildcard":              {0x30, "\x00\x01#\x00", TopicInvalid},
		"NUL":                   {0x30, "\x00\x01\x00\x00", MalformedPacket},
		"surrogate":             {0x30, "\x00\x03\xed\xa0\x80\x00", MalformedPacket},
		"repeated property":     {0x30, "\x00\x01a\x04\x01\x01\x01\x01", ProtocolError},
		"misplaced property":    {0x30, "\x00\x01a\x02\x17\x01", MalformedPacket},
		"unknown property":      {0x30, "\x00\x01a\x01\x7f", MalformedPacket},
		"property past its end": {0x30, "\x00\x01a\x01\x01\x01", MalformedPacket},
		"wildcard to reply to":  {0x30, "\x00\x01a\x04\x08\x00\x01+", ProtocolError},
		"flags of PUBREL":       {0x60, "\x00\x01", MalformedPacket},
		"trailing byte":         {0x40, "\x00\x01\x00\x00\x00", MalformedPacket},
		"no filter":             {0x82, "\x00\x01\x00", ProtocolError},
		"retain handling 3":     {0x82, "\x00\x01\x00\x00\x01a\x30", ProtocolError},
	} {
		_, err := parse(append([]byte{c.first, byte(len(c.body))}, c.body...), V5)
		if e, ok := errors.AsType[*Error](err); !ok || e.Reason != c.want {
			t.Errorf("%s: got %v, want reason code 0x%02X", name, err, c.want)
		}
	}
}

func TestFilters(t *testing.T) {
	t.Parallel()
	topics := strings.Fields("a a/ ab a/b a/b/c /a a.b $x/b")
	for filter, want := range map[string]string{
		"#": "a a/ ab a/b a/b/c /a a.b", "+": "a ab a.b", "a/#": "a a/ a/b a/b/c", "a/+": "a/ a/b", "+/+": "a/ a/b /a",
		"a/+/#": "a/ a/b a/b/c", "$x/#": "$x/b", "a/*": "", "$share/g/a": "a",
	} {
		_, f, ok := SplitFilter(filter)
		var got []string
		for _, topic := range topics {
			if Match(f, topic) {
				got = append(got, topic)
			}
		}
		if !ok || strings.Join(got, " ") != want {
			t.Errorf("%s (valid: %v) matches %v, want %s", filter, ok, got, want)
		}
	}
	for _, filter := range []string{"", "a#", "#/", "a/+b", "++", "$share/g", "$share//a", "$share/+/a"} {
		if _, _, ok := SplitFilter(filter); ok {
			t.Errorf("%q is accepted", filter)
		}
	}
}

func TestNoAllocation(t *testing.T) {
	m := Publish{Message{Topic: []byte("a"), QoS: 1, Properties: Properties(nil).AddNumber(MessageExpiry, 1)}, 1, false}
	in, out := m.Append(nil, V5), make([]byte, 0, 64)
	if n := testing.AllocsPerRun(10, func() {
		if p, _, _ := Split(in); m.Parse(p, V5) != nil || m.Properties.Number(MessageExpiry, 0) != 1 {
			t.Fatal("not parsed")
		}
		out = Ack{Type: TypePuback, ID: 1, Reason: NoMatchingSubscribers}.Append(m.Append(out[:0], V5), V5)
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// FuzzParse checks that an accepted packet means the same after it is encoded again.
func FuzzParse(f *testing.F) {
	for _, s := range samples() {
		f.Add(s.paho, uint8(s.version))
	}
	f.Fuzz(func(t *testing.T, b []byte, level uint8) {
		v := V31 + Version(level%3)
		m, err := parse(b, v)
		if err != nil {
			return
		}
		b = m.Append(nil, v)
		if p, ok := m.(*Publish); ok && p.Size(v, 0) != len(b) {
			t.Errorf("size %d, want %d", p.Size(v, 0), len(b))
		}
		_, lossy := m.(*Suback) // version 3 has one code for all failures
		if again, err := parse(b, v); err != nil || !lossy && fmt.Sprint(again) != fmt.Sprint(m) {
			t.Errorf("%v has become %v, %v", m, again, err)
		}
	})
}
