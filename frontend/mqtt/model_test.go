package mqtt

import (
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestSearchOfSubscriptions(t *testing.T) {
	t.Parallel()
	random := testwait.Rand(t)
	names := testawkward.New(random).Names(2, testawkward.UTF8, testawkward.Without("/+#\x00"))
	path := func(words ...string) string {
		words = append(words, names...)
		levels := make([]string, 1+random.IntN(4))
		for i := range levels {
			levels[i] = words[random.IntN(len(words))]
		}
		return strings.Join(levels, "/")
	}
	var all subscriptions
	for range 2000 {
		if text := path("a", "a.", "", "$", "+", "#"); wiremqtt.ValidFilter(text) {
			all.put(&subscription{text: text})
		}
		topic := path("a", "a.", "", "$", "c")
		var got, want []string
		all.match([]byte(topic), 0, 0, func(s *subscription) { got = append(got, s.text) })
		for _, s := range all {
			if wiremqtt.Match(s.text, topic) {
				want = append(want, s.text)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("%q finds %q, want %q", topic, got, want)
		}
	}
}

// TestPacketIDsWrap leaves one delivery unacknowledged until the ids come round to it.
func TestPacketIDsWrap(t *testing.T) {
	t.Parallel()
	w := window{size: 2}
	acknowledge := func(id uint16) bool { return w.acknowledge(&wiremqtt.Ack{Type: wiremqtt.TypePuback, ID: id}) }
	for range 3 {
		stuck, n := w.nextID(), 1
		for w.open(1); w.nextID() != 0; n++ {
			id := w.nextID()
			if w.open(1); id == stuck || w.nextID() != 0 || !acknowledge(id) || acknowledge(id) {
				t.Fatalf("packet id %d is not taken and freed once", id)
			}
		}
		if n != firstSharedID-1 || !acknowledge(stuck) {
			t.Fatalf("stopped after %d deliveries", n)
		}
		w.open(1)
		acknowledge(stuck) // moves the start of the next round
	}
}
