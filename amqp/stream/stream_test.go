package stream

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestOnlyCommittedMessagesAreRead(t *testing.T) {
	inWorld(t, func(w *world) {
		c := w.consume(queue.Reading{}, plenty)
		w.hold()
		fate := w.send(nil, plain("a"))
		w.send(nil, packed("", 0, "b", "c+d"), plain("e"))
		w.equal("before the commit", fate()+c.got(), "waits")
		w.log.finish(plenty, nil)
		w.equal("after it", fate()+" "+c.got(), "confirmed 0:a 1:b 2:c 3:d 4:e")
		w.equal("blocks and reads", []int{len(w.log.blocks), w.log.reads}, []int{1, 0})
		w.Drop()
		w.equal("after the deletion", c.got()+" "+w.send(nil, plain("f"))(), "cancelled confirmed")
	})
}

func TestResendsAreStoredOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		from := func(n uint64) *queue.Origin {
			return &queue.Origin{Publisher: true, Queue: 7, Run: 1, First: n, Open: 1}
		}
		w.hold()
		fate := w.send(from(1), plain("a"), packed("", 0, "b", "c"))
		pass(time.Millisecond)
		w.send(from(3), plain("d"))
		w.failover(1, -time.Hour) // the log checks that time does not go back
		w.equal("in flight", fate(), "lost true")
		w.equal("out of turn", w.send(from(3), plain("d"))(), "lost true")
		w.equal("repeated", w.send(from(1), plain("a"))(), "confirmed")
		w.equal("partly repeated", w.send(from(2), packed("", 0, "b", "c"), plain("d"))(), "confirmed")
		w.equal("stream", w.all(), "0:a 1:b 2:c 3:d")
	})
}

func TestDeduplication(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hold()
		w.send(nil, packed("p", 0, "a", "b"))
		fate := w.send(nil, packed("p", 1, "b"))
		w.equal("a duplicate before its original is committed", fate(), "waits")
		w.log.finish(plenty, nil)
		w.put(packed("p", 0, "x"), packed("p", 1, "x", "c+d"), packed("q", 1, "e"), packed("p", 9, "f"))
		w.put(packed("p", 9, strings.Repeat("x", block.LargeBody), "g"))
		w.equal("stream", w.all(), "0:a 1:b 2:c 3:d 4:e 5:f 6:g")

		w.equal("trimmed", w.call(Request{Op: OpTrim}).Offset, 7)
		w.hold()
		w.send(nil, packed("p", 11, "lost"))
		w.failover(0, 0)
		w.equal("sequence", w.call(Request{Op: OpSequence, Name: "p"}).Offset, 10)
		w.put(packed("p", 10, "x", "h"))
		w.equal("stream", w.all(), "7:h")
	})
}

// TestReadersAgainstModel reads a random stream in random ways, while it is written and afterwards.
func TestReadersAgainstModel(t *testing.T) {
	inWorld(t, func(w *world) {
		rnd := testwait.Rand(t)
		awkward := testawkward.New(rnd)
		names := awkward.Names(2, testawkward.NotEmpty)
		wanted, other := names[0], names[1]
		var bodies, values []string
		entry := func(messages int) string {
			value := []string{"", "/" + wanted, "/" + other, "/"}[rnd.IntN(4)]
			for range messages {
				size := awkward.SizeOr([]int{0, 1, 10, 10, 100, 2000, 2000, 20_000}[rnd.IntN(8)], apartLen)
				bodies, values = append(bodies, fmt.Sprint(len(bodies), strings.Repeat(".", size))), append(values, value)
			}
			return strings.Join(bodies[len(bodies)-messages:], "+") + value
		}
		var clients []*client
		for range 40 {
			var entries []string
			for range 1 + rnd.IntN(5) {
				entries = append(entries, entry(1+rnd.IntN(3)))
			}
			w.hold()
			w.send(nil, packed("", 0, entries...))
			w.send(nil, plain(entry(1)), plain(entry(1)), plain(entry(1)))
			w.log.finish(plenty, nil)
			r := queue.Reading{From: at(rnd.Uint64N(uint64(len(bodies) + 9))), Packed: rnd.IntN(3) == 0}
			if !r.Packed && rnd.IntN(2) == 0 {
				r.Filter = queue.Filter{Values: []string{wanted, ""}, Unfiltered: rnd.IntN(2) == 0}
			}
			clients = append(clients, w.consume(r, rnd.IntN(3)))
			for _, c := range clients {
				c.grant(rnd.IntN(12))
			}
			pass(time.Duration(rnd.IntN(1500)) * time.Millisecond)
		}
		for _, c := range clients {
			var want []string
			for i, f := int(c.Stream.From.Offset), c.Stream.Filter; i < len(bodies); i++ {
				if f.Values == nil || values[i] != "/"+other && (values[i] != "" || f.Unfiltered) {
					want = append(want, fmt.Sprint(i, ":", bodies[i]))
				}
			}
			c.grant(plenty)
			w.equal(fmt.Sprintf("%+v", *c.Stream), c.got(), strings.Join(want, " "))
		}
	})
}

func TestPackedReadersSkipWholeRecords(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(packed("", 0, "a", "b/blue"), packed("", 0, "c", "d/red"), plain("e"), plain("f/red"))
		r := queue.Reading{From: fromFirst, Packed: true, Filter: queue.Filter{Values: []string{"red"}}}
		w.equal("filtered", w.consume(r, plenty).got(), "2:c 3:d 5:f")
	})
}

func TestNothingIsLostBetweenProtocols(t *testing.T) {
	inWorld(t, func(w *world) {
		batch := packed("", 0, "a+b").Body
		var data bytes.Buffer
		z := gzip.NewWriter(&data)
		_, err := z.Write(batch[subBatchHeadLen:])
		w.equal("gzip", errors.Join(err, z.Close()), nil)
		var k Packer
		k.Add(Entry{Wire: slices.Concat([]byte{0x90}, batch[1:7], binary.BigEndian.AppendUint32(nil, uint32(data.Len())), data.Bytes())})
		k.Add(Entry{Wire: []byte("\x00\x00\x00\x07foreign")})
		w.put(k.Record())
		w.equal("stream", w.all(), "0:a 1:b 2:foreign")
	})
}

func TestPositions(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(plain("a"), plain("b"))
		pass(time.Second)
		w.put(plain("c"), plain("d"))
		w.call(Request{Op: OpTrim, From: at(1)})
		now := time.Now().UnixMilli()
		for p, want := range map[queue.Position]int{{}: 4, fromFirst: 1, {Kind: queue.AtLast}: 2, at(0): 1, at(3): 3, at(9): 9,
			{Kind: queue.AtTime, Time: now - 1000}: 1, {Kind: queue.AtTime, Time: now - 999}: 2, {Kind: queue.AtTime, Time: now + 1}: 4} {
			w.equal(fmt.Sprint(p), w.call(Request{Op: OpResolve, From: p}).Offset, want)
		}
	})
}

func TestRetentionByAge(t *testing.T) {
	inWorld(t, func(w *world) {
		w.Configure(Settings{MaxAge: 100})
		w.put(plain("a"), plain("b"))
		slow := w.consume(queue.Reading{From: fromFirst}, 1)
		pass(100 * time.Millisecond)
		w.put(plain("c"))
		w.equal("at the limit", w.all(), "0:a 1:b 2:c")
		pass(time.Millisecond)
		slow.grant(9)
		w.equal("before the trim", []any{w.Counters().Ready, w.all(), slow.got()}, "[3 2:c 0:a 2:c]")
		pass(time.Second)
		w.equal("an idle stream", w.call(Request{}).Stats, Stats{First: 3, Next: 3, Last: 3, Consumers: 3})
		w.equal("timer of an empty stream", w.retention.timer, nil)
	})
}

func TestRetentionBySize(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, body := range []string{"a", "b", "c", "d"} {
			w.put(plain(body))
		}
		slow := w.consume(queue.Reading{From: fromFirst}, 0)
		w.Configure(Settings{MaxBytes: w.call(Request{}).Stats.Bytes / 2})
		w.equal("a new reader before the trim", w.all(), "2:c 3:d")
		pass(time.Second / 2)
		slow.grant(9)
		w.equal("half", slow.got(), "2:c 3:d")
		w.Configure(Settings{MaxBytes: 1})
		pass(time.Second)
		w.equal("the last block stays", w.all(), "3:d")
	})
}

func TestStoredOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		const name = "\xff"
		resumed := func() string { return w.consume(queue.Reading{Name: name}, 1).got() }
		w.put(packed("", 0, "a", "b", "c"))
		w.call(Request{Op: OpStoreOffset, Name: name, Offset: 1})
		w.call(Request{Op: OpStoreOffset, Name: name, Offset: 0, Lazy: true})
		pass(savePause)
		w.failover(0, 0)
		w.equal("resumed", resumed(), "1:b")
		list := w.call(Request{Op: OpList})
		w.equal("lags", []uint64{list.Offsets[0].Lag, list.Readers[0].Lag}, "[2 1]")
		w.call(Request{Op: OpResetOffset, Name: name, From: fromFirst})
		w.equal("reset", []any{resumed(), w.call(Request{Op: OpQueryOffset, Name: name}).Found}, "[0:a false]")
		w.equal("deleted", w.call(Request{Op: OpDeleteOffset, Name: name}).Found, true)
		w.failover(0, 0)
		w.equal("after the deletion", resumed(), "")
	})
}

func TestLimitsOfNames(t *testing.T) {
	inWorld(t, func(w *world) {
		_, err := w.try(Request{Op: OpStoreOffset, Name: strings.Repeat("x", MaxNameLen+1)})
		w.equal("a long name", err, "a name must have 1 to 256 bytes, not 257")
		w.put(packed("oldest", 1, "a"))
		pass(time.Second)
		names := make([]Named, MaxNames)
		for i := range names {
			names[i].Name = fmt.Sprint(i)
		}
		w.call(Request{Op: OpRestore, Offsets: names, Publishers: names})
		w.failover(0, 0)
		w.call(Request{Op: OpStoreOffset, Name: "0"})
		_, err = w.try(Request{Op: OpStoreOffset, Name: "more"})
		w.equal("one more", err, "the stream stores the offsets of 10000 names, which is the limit")
		w.equal("publishers", []any{len(w.Describe().Publishers), w.call(Request{Op: OpSequence, Name: "oldest"}).Found}, "[10000 false]")
	})
}

func TestSingleActiveConsumer(t *testing.T) {
	inWorld(t, func(w *world) {
		join := func(member uint64, served bool) *client {
			return w.consume(queue.Reading{Group: "g", Member: member, Join: true, Partition: 3}, plenty, func(c *queue.Consumer) { c.Served = served })
		}
		check := func(what string, x, y *client, want string) { t.Helper(); w.equal(what, x.got()+"|"+y.got(), want) }
		a, reader := join(1, false), w.consume(queue.Reading{Group: "g", Member: 1}, plenty)
		w.put(plain("x"))
		check("alone", a, reader, "active|0:x")
		b := join(2, false)
		w.call(Request{Op: OpSteppedDown, Name: "g", Member: 2})
		check("until the first has stepped down", a, b, "waiting|waiting")
		w.call(Request{Op: OpSteppedDown, Name: "g", Member: 1})
		w.put(plain("y"))
		check("afterwards", reader, b, "|active")

		w.failover(0, 0)
		a, b = join(1, false), join(2, true)
		w.Begin()
		check("a new leader keeps the choice", a, b, "waiting|active")
		c := join(3, false)
		pass(stepDownTime)
		check("a member that does not answer", a, b, "active|waiting")
		w.Cancel(&a.Consumer)
		check("the active one has left", b, c, "|waiting active")
	})
}

func TestSlowDiskDelaysOnlyItsReader(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(plain("a"))
		disk := make(chan error)
		w.log.onRead = func() error { return <-disk }
		old, tail := w.consume(queue.Reading{From: fromFirst}, plenty), w.consume(queue.Reading{}, plenty)
		w.put(plain("b"))
		w.equal("during the read", old.got()+"|"+tail.got(), "|1:b")
		close(disk)
		w.equal("after it", old.got(), "0:a 1:b")
	})
}

func TestCacheIsSharedAndBounded(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(plain("a"))
		w.consume(queue.Reading{}, 0)
		w.equal("three readers", []any{w.all(), w.all(), w.all()}, "[0:a 0:a 0:a]")
		w.equal("reads", w.log.reads, 1)
		w.memory.SetBudget(cacheShare * 50_000)
		for range 20 {
			w.put(plain(strings.Repeat("x", 10_000)))
		}
		if n := w.memory.Resident(); n < 30_000 || n > 50_000 {
			t.Errorf("the cache holds %d bytes, want nearly 50000", n)
		}
		pass(2 * cacheTime)
		w.equal("an idle cache", []any{w.memory.Resident(), w.cached, w.opts.Cache.timer}, "[0 [] <nil>]")
	})
}

func TestDamageIsNeverSkipped(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(plain("a"))
		fail := func(err error) { w.log.with(func() { w.log.onRead = func() error { return err } }) }
		fail(&block.DamageError{Next: 1, Repairable: true})
		c := w.consume(queue.Reading{From: fromFirst}, plenty)
		w.put(plain("b"))
		pass(time.Minute)
		w.equal("before the repair", c.got(), "")
		fail(nil)
		pass(retryPause)
		w.equal("after it", c.got(), "0:a 1:b")
		fail(&block.DamageError{Next: 1, File: "f"})
		c = w.consume(queue.Reading{From: fromFirst}, plenty)
		w.equal("beyond repair", []any{c.got(), c.Failure()}, "[cancelled offsets 0 to 0 are damaged in f]")
		w.equal("another try", w.Consume(&c.Consumer), c.Failure())
	})
}

func TestDamageAtTheAgeLimit(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(plain("a"))
		pass(time.Hour)
		w.put(plain("b"))
		w.put(plain("c"))
		w.log.with(func() { w.log.seekErr = &block.DamageError{Next: 2} })
		w.Configure(Settings{MaxAge: time.Minute.Milliseconds()})
		w.equal("after the damage", w.consume(queue.Reading{From: at(2)}, plenty).got(), "2:c")
		w.equal("trimmed", w.call(Request{Op: OpTrim, From: at(2)}).Stats.First, 2)
	})
}

func TestRestoreKeepsOffsetsAndTimes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(packed("p", 1, "a+b+c", "d"))
		pass(time.Minute)
		w.put(plain("e"), plain("f"))
		w.call(Request{Op: OpTrim, From: at(1)})
		pass(time.Hour)
		read := Request{Op: OpRead, From: fromFirst, Packed: true}
		saved, to := w.call(read), newWorld(w.t)
		to.call(Request{Op: OpRestore, Runs: saved.Runs[:1]})
		to.call(Request{Op: OpRestore, Runs: saved.Runs, Publishers: w.Describe().Publishers})
		w.equal("records", to.call(read).Runs, saved.Runs)
		to.put(packed("p", 2, "d", "g"))
		w.equal("the copy", to.all(), "1:b 2:c 3:d 4:e 5:f 6:g")

		run := Run{First: 9, Records: saved.Runs[0].Records}
		_, err := to.try(Request{Op: OpRestore, Runs: []Run{run}})
		w.equal("a gap", err, "offset 9 cannot be restored: the stream continues at 7")
		run.Records[len(run.Records)-1]++
		_, err = to.try(Request{Op: OpRestore, Runs: []Run{run}})
		w.equal("damage", err, "offset 9 cannot be restored: corrupt block")
	})
}

func TestPeek(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put(packed("", 0, "a", "b+c+d"), plain("e"), plain("f"))
		w.call(Request{Op: OpTrim, From: at(1)})
		for order, want := range []string{"1b2c|3d4e|5f|", "5f4e|3d2c|1b|"} {
			got := ""
			for from := (queue.PeekFrom{Order: queue.PeekOrder(order)}); got == "" || from.At != nil; got += "|" {
				list, next, err := w.Peek(from, 2)
				w.equal("error", err, nil)
				for _, m := range list {
					got += fmt.Sprint(m.Offset, string(m.Record.Body))
				}
				from.At = next
			}
			w.equal("pages", got, want)
		}
	})
}

// FuzzRestoredRecords checks that a cursor can read whatever a restore accepts.
func FuzzRestoredRecords(f *testing.F) {
	for _, r := range []block.Record{plain("a/red"), packed("p", 1, "a", "b+c/red")} {
		f.Add(block.AppendRecord(nil, &r), true)
	}
	s := New(Options{Log: &memoryLog{}})
	f.Fuzz(func(t *testing.T, records []byte, packed bool) {
		blocks, _ := blocksOf([]Run{{Records: records}})
		next := uint64(1)
		c, _ := s.newCursor(next, queue.Filter{Values: []string{"red"}, Unfiltered: true}, packed, func(p queue.Piece) int {
			if p.First < next {
				t.Fatalf("got offset %d, want at least %d", p.First, next)
			}
			next = End(&p)
			return p.Count
		})
		c.scan(&extent{blocks: blocks})
	})
}
