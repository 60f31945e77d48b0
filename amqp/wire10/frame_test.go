package wire10

import (
	"bytes"
	"math"
	"reflect"
	"strings"
	"testing"
)

type performative interface {
	Decode(Value) error
	Append(b []byte, channel uint16) []byte
}

// emptyTransfer has no payload.
type emptyTransfer struct{ Transfer }

func (t *emptyTransfer) Append(b []byte, channel uint16) []byte {
	t.Tag = t.Tag[:min(len(t.Tag), 32)] // Decode takes longer tags than Append does
	return t.Transfer.Append(b, channel, 0)
}

func samplePerformatives() []performative {
	e, table := &Error{Condition: "amqp:not-found", Description: strings.Repeat("long ", 60)}, Encoded([]byte("\xc1\x05\x02\xa3\x01k\x41"))
	return []performative{
		&Open{ContainerID: "c", Hostname: "vhost:v", FrameMax: 512, ChannelMax: 300, IdleTimeout: 1, Offered: Symbols("a", "b"), Properties: table},
		&BeginSession{Some(1), 2, 3, 400, 5},
		&Attach{Name: "n", Handle: 1, SendMode: SendSettled, SettleSecond: true, DeliveryCount: 9, MaxMessageSize: 1 << 40, Properties: table,
			Source: &Terminus{Address: "a", Durable: 2, Dynamic: true, DistributionMode: "copy", Filter: table, DefaultOutcome: State{Code: CodeReleased}},
			Target: &Terminus{Coordinator: true, Capabilities: Symbols("c")}},
		&Flow{Some(0), 1, 2, 3, Some(4), Optional{}, Some(math.MaxUint32), Some(7), true, false, table},
		&emptyTransfer{Transfer{Handle: 1, DeliveryID: Some(70000), Tag: []byte("t"), Settled: true}},
		&emptyTransfer{Transfer{More: true, Aborted: true, State: State{Transaction: []byte("x")}}},
		&Disposition{true, 1, 2, true, State{Code: CodeModified, Transaction: []byte("x"), Failed: true, Annotations: table}},
		&Disposition{First: 3, Last: 3, State: State{Code: CodeRejected, Error: e}},
		&Detach{1, true, e}, &End{true, e}, &End{}, &SASLInit{"PLAIN", []byte("\x00a\x00b")},
	}
}

// reencode reads a frame as a performative of the same type as like, and encodes that.
func reencode(like performative, frame []byte) ([]byte, bool) {
	var f Frame
	p := reflect.New(reflect.TypeOf(like).Elem()).Interface().(performative)
	if n, err := ParseFrame(frame, 1<<20, &f); err != nil || n > len(frame) || p.Decode(f.Fields) != nil {
		return nil, false
	}
	return p.Append(nil, f.Channel), true
}

func TestPerformativesSurviveARoundTrip(t *testing.T) {
	for _, p := range samplePerformatives() {
		want := p.Append(nil, 258)
		if got, _ := reencode(p, want); !bytes.Equal(got, want) {
			t.Errorf("%+v: got %x, want %x", p, got, want)
		}
	}
}

// FuzzFrame checks that whatever decodes has an encoding that decodes to the same.
func FuzzFrame(f *testing.F) {
	samples := samplePerformatives()
	for _, p := range samples {
		f.Add(p.Append(nil, 1))
	}
	f.Add([]byte("\x00\x00\x00\x19\x02\x00\x00\x00\x00\xa3\x0damqp:end:list\x45"))
	f.Fuzz(func(t *testing.T, frame []byte) {
		for _, p := range samples {
			once, ok := reencode(p, frame)
			if twice, _ := reencode(p, once); ok && !bytes.Equal(once, twice) {
				t.Fatalf("%T: %x became %x", p, once, twice)
			}
		}
	})
}
