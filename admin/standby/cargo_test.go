package standby

import (
	"bytes"
	"encoding/gob"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestCargoTravelsApart(t *testing.T) {
	t.Parallel()
	body := bytes.Repeat([]byte("abc"), pieceLen)
	sent := &request{Parcels: map[uint64]*parcel{
		1: {Content: content{Queue: &queue.Update{Blocks: []queue.SavedBlock{{Records: body[:5]}, {Records: body[:7], Tail: body}}}}},
		2: {Content: content{Stream: &streamUpdate{Runs: []stream.Run{{Records: body[1:]}}}}},
		3: {Content: content{Store: &mqttstore.Update{Retained: []mqttstore.Retained{{Topic: "gone"}, {Record: body[2:]}}}}},
	}}
	for _, latest := range []form{gobForm, cargoForm, packedForm} {
		apart := latest >= cargoForm
		out, err := encode(sent, latest)
		testmust.Succeed(t, err)
		if copied := len(out[0]) > pieceLen; copied == apart {
			t.Errorf("apart is %v, and gob has encoded %d bytes", apart, len(out[0]))
		}
		whole := slices.Concat(out...)
		if err := gob.NewDecoder(bytes.NewReader(whole)).Decode(new(request)); (err != nil) != apart {
			t.Errorf("apart is %v, and an earlier release gets the error %v", apart, err)
		}
		for _, offset := range []int{0, 1, len(out[0]), len(whole) - 1} {
			wire, got := slices.Clone(whole[:offset]), new(request)
			testmust.Succeed(t, out.send(uint64(offset), func(b []byte) error {
				wire = append(wire, b...)
				return nil
			}))
			if err := decode(bytes.NewReader(wire), got); err != nil || !reflect.DeepEqual(got, sent) {
				t.Errorf("resumed at %d, the request differs; error %v", offset, err)
			}
			if decode(bytes.NewReader(wire[:len(wire)-1]), new(request)) == nil {
				t.Error("a truncated request was read")
			}
		}
	}
}

func TestCargoHasASharedBodyOnce(t *testing.T) {
	t.Parallel()
	const queues = 3
	message := &block.Record{Flags: block.Copied, Body: bytes.Repeat([]byte("abc"), pieceLen)}
	record := block.AppendRecord(nil, message)
	sent := &reply{Part: part{Updates: map[uint64]*update{}}}
	for id := range uint64(queues) {
		blocks := []queue.SavedBlock{{Records: record}, {Records: record[:block.PrefixLen], Tail: message.Body}}
		sent.Part.Updates[id] = &update{Content: content{Queue: &queue.Update{Blocks: blocks}}}
	}
	for latest, want := range map[form]int{cargoForm: 2 * queues, packedForm: 1} {
		out, err := encode(sent, latest)
		testmust.Succeed(t, err)
		if got := out.size() / len(message.Body); got != want {
			t.Errorf("form %d has the body %d times, want %d", latest, got, want)
		}
		got := new(reply)
		if err := decode(bytes.NewReader(slices.Concat(out...)), got); err != nil || !reflect.DeepEqual(got, sent) {
			t.Errorf("in form %d the reply differs; error %v", latest, err)
		}
	}
}

func TestPaceDoesNotCountOnSharing(t *testing.T) {
	t.Parallel()
	const copies = 40
	for rate, want := range map[int]int{1 << 30: roundBytes, firstStep / 2: firstStep} {
		var p pace
		for range 10 {
			size := p.budget() / copies
			p.note(&reply{Round: roundReply{Parts: map[string]*part{"n": nil}},
				size: size, unpacked: p.budget(), travel: time.Duration(size) * time.Second / time.Duration(rate)})
		}
		if p.budget() != want {
			t.Errorf("a step of %d bytes at %d a second, want %d", p.budget(), rate, want)
		}
	}
}

func TestPaceFollowsTheLink(t *testing.T) {
	t.Parallel()
	var p pace
	for _, c := range []struct{ rate, least, most int }{{1 << 30, roundBytes, roundBytes}, {500_000, 500_000, 1_000_000}, {1000, minStep, minStep}} {
		for range 10 {
			p.note(&reply{Round: roundReply{Parts: map[string]*part{"n": nil}},
				size: p.budget(), travel: time.Duration(p.budget()) * time.Second / time.Duration(c.rate)})
		}
		if n := p.budget(); n < c.least || n > c.most {
			t.Errorf("a step of %d bytes, want %+v", n, c)
		}
	}
	p = pace{roundBytes}
	p.note(nil)
	if p.budget() > firstStep {
		t.Errorf("a step of %d bytes after a failure", p.budget())
	}
}
