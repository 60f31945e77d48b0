package testfront

import "github.com/brokerd/brokerd/amqp/wire"

// ConfirmLedger notes the answers that a publisher gets, as a client would understand them.
type ConfirmLedger struct {
	Answers map[uint64]bool // true: ack
	Open    uint64          // the lowest tag without an answer
}

// Take reads confirm frames. last is the highest tag that was published.
func (l *ConfirmLedger) Take(t Fataler, frames []byte, last uint64) {
	t.Helper()
	for len(frames) > 0 {
		f, n, err := wire.ParseFrame(frames, 0)
		if n == 0 {
			t.Fatalf("not a frame: %x, %v", frames, err)
		}
		frames = frames[n:]
		l.Frame(t, f, last)
	}
}

func (l *ConfirmLedger) Frame(t Fataler, f wire.Frame, last uint64) {
	t.Helper()
	m, err := wire.ParseMethod(f.Payload)
	if err != nil {
		t.Fatalf("%v", err)
	}
	var tag uint64
	var multiple, ack bool
	switch m := m.(type) {
	case *wire.BasicAck:
		tag, multiple, ack = m.DeliveryTag, m.Multiple, true
	case *wire.BasicNack:
		tag, multiple = m.DeliveryTag, m.Multiple
	default:
		t.Fatalf("got %v", m.Key())
	}
	if tag == 0 || tag > last {
		t.Fatalf("answer to %d of %d", tag, last)
	}
	if l.Answers == nil {
		l.Answers, l.Open = make(map[uint64]bool), 1
	}
	from := tag
	if multiple {
		from = l.Open
	} else if _, ok := l.Answers[tag]; ok {
		t.Fatalf("second answer to %d", tag)
	}
	for s := from; s <= tag; s++ {
		if _, ok := l.Answers[s]; !ok {
			l.Answers[s] = ack
		}
	}
	for {
		if _, ok := l.Answers[l.Open]; !ok {
			break
		}
		l.Open++
	}
}

// Fataler is what rapid.T and testing.T have in common.
type Fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}
