package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

// RabbitMQ 4 converts a message for a consumer of the other protocol. Both conversions lose fields,
// and neither reveals that it has happened. The migration reads a queue once, over the protocol of its
// publishers. A message is whole if it has a field that no conversion yields, and otherwise plain.
//
// Only a plain message can be in doubt: a sample from the head of a queue, whose publishers may have
// left, and each in a queue that has both kinds. If that cannot harm it, it is requeued and read over
// the other protocol. It then moves as one of the readings has shown it, so it never gets another's fields.

const (
	// rereadPause lets messages gather between two rounds in a queue that has no backlog.
	rereadPause = 20 * time.Millisecond
	// The sample is taken from the first maxCandidates messages, behind at most maxReturned that a
	// quorum queue has taken back from consumers.
	sampleSize, maxCandidates, maxReturned = 16, 64, 1000
	// A message with a TTL below briefTTL, in ms, is never requeued. With a longer one, a message that
	// expires between its readings would also have expired had the transfer begun a moment later.
	briefTTL = 60_000
	// After maxMisses second readings in a row that have moved nothing, a message moves as it is.
	maxMisses = 4
)

// native10 reports whether a release of RabbitMQ stores messages of AMQP 1.0 as they are.
func native10(version string) bool { return version != "" && !strings.HasPrefix(version, "3.") }

// kinds is what the messages of a queue at RabbitMQ have shown of their protocols.
type kinds struct {
	from10, from091 bool
	needs091        bool // of the messages that RabbitMQ cannot convert, the last was from 0-9-1
	plainSeen       bool // beside a sign of AMQP 1.0
	unchecked       bool // a plain message has moved after one reading over 0-9-1
	// These count messages: all, those of the sample, and those that reorders has kept out of it.
	examined, sampled, returned int64
}

// note takes in a message, and reports whether it is whole.
func (k *kinds) note(m *link.Message, amqp10 bool) bool {
	whole, convertible := inspect(m, amqp10)
	switch {
	case whole && amqp10:
		k.from10 = true
		k.needs091 = k.needs091 && !link.Needs10(m)
	case whole:
		k.from091 = true
		k.needs091 = k.needs091 || !convertible
	case !amqp10 && hasEncodedBody(m): // the only trace that a conversion to 0-9-1 leaves
		k.from10 = true
	}
	k.examined++
	return whole
}

// expects10 reports whether there is a sign of messages from AMQP 1.0.
func (p *pair) expects10() bool { return p.from10 || p.look().publishers.amqp10 }

// prefers10 reports whether the queue should be read over AMQP 1.0.
func (p *pair) prefers10() bool { return p.expects10() && !p.needs091 }

// mixed reports whether a plain message may be from another protocol than that of the reading.
func (t *transfer) mixed() bool {
	if !t.amqp10 {
		return t.expects10()
	}
	return t.provenMixed() || t.look().publishers.others
}

// provenMixed is mixed without the mere presence of other publishers in the vhost.
func (t *transfer) provenMixed() bool {
	return t.expects10() != t.amqp10 || (t.amqp10 && (t.from10 || t.from091))
}

// reading is the state of a transfer between the two readings.
type reading struct {
	views []view // of the first reading, in the order of the queue
	// kept are the messages behind the first view that need no second reading. They stay with the
	// first source until those before them have moved.
	kept   []link.Message
	second bool
	left   int64 // messages of a second or sorted reading that go back when its source ends
}

// mayReread excludes an auto-delete queue that cannot be pinned: any consumer would doom one that has
// none, and the pin could become the single active one.
func (p *pair) mayReread(s *situation) bool {
	q := s.queues[there]
	return s.from == there && native10(p.r.spec.Version) && (!q.AutoDelete || s.anchors() && !q.singleActive())
}

// prepareRereading connects over AMQP 1.0 before any message is taken, so that a failure requeues none.
func (t *transfer) prepareRereading(ctx context.Context) (err error) {
	if !t.mayReread(&t.began) || !(t.origin.AutoDelete || t.seeksSample() || t.expects10()) {
		return nil
	}
	in := t.connKey(there)
	in.use, in.amqp10 = pinning, true
	if !t.origin.AutoDelete {
		in = t.readingConnKey(in, t.origin)
	}
	t.pin, err = with(ctx, t.r.pool, in, func(conn link.Conn) (link.Source, error) {
		if !t.origin.AutoDelete {
			return nil, nil
		}
		return conn.Source(ctx, link.Subscription{Queue: t.origin.Queue, Tag: t.r.spec.ID, Idle: true})
	})
	if err != nil {
		return fmt.Errorf("reading over AMQP 1.0: %w", err)
	}
	t.change(func(s *pairState) { s.pinned = t.pin != nil })
	return nil
}

// awaitSolitude waits until RabbitMQ no longer counts a former consumer of the migration, which would
// pass for that of an application.
func (t *transfer) awaitSolitude(ctx context.Context) {
	if t.last.consumers[there] == 0 || len(t.surveyedOrigin().clients) > 0 || t.began.anchors() {
		return
	}
	s := t.look()
	t.awaitCount(ctx, func(now counts) bool { return now.consumers <= s.own(there) })
	_ = t.review(ctx) // continues meets an error again
}

// alone reports whether no application takes messages at RabbitMQ. Only then is a requeued message
// certain to come back, and seen as redelivered by nobody.
func (t *transfer) alone() bool {
	return t.last.consumers[there] == 0 && time.Since(t.last.polled[there]) > pollLease
}

// reviewConsumers brings alone up to date before it decides about a message. The message may just
// have been returned by the last consumer.
func (t *transfer) reviewConsumers(ctx context.Context) {
	if time.Since(t.last.at) > reviewPause || (t.provenMixed() && !t.alone()) {
		_ = t.review(ctx) // continues meets an error again
	}
}

// seeksSample reports whether the next plain messages should be read twice, to learn their protocol.
func (t *transfer) seeksSample() bool {
	early := t.unsampled() > 0 && t.examined-t.returned < maxCandidates && t.returned < maxReturned
	return early && !t.from10 && t.mayReread(&t.began) && t.origin.affordsRereading(0) && !t.origin.brief()
}

// unsampled returns how many messages the sample lacks. It has fewer if they are large.
func (t *transfer) unsampled() int64 {
	return int64(link.Window(sampleSize, t.sizeEstimates[there].heaviest)) - t.sampled
}

// sampleWindow returns the prefetch count while the transfer seeks its sample.
func (t *transfer) sampleWindow() int64 {
	if t.alone() && t.mayKeep() {
		return t.unsampled()
	}
	return 1
}

// suitsAsSample reports whether a second reading harms neither m nor the applications' consumers. In
// their presence the sample is one message of a backlog. That costs two returns, because the second
// reading proves nothing about a plain message.
func (t *transfer) suitsAsSample(m *link.Message) bool {
	switch {
	case t.reorders(m), brief(m), t.window > 1 && !t.mayKeep():
		return false
	case t.alone():
		return t.origin.affordsRereading(m.Failures)
	}
	return t.window == 1 && t.last.counts[there].ready > 0 && t.origin.affordsRereading(m.Failures+1)
}

func (q *queueInfo) brief() bool { return q.ttl && q.ttlMillis < briefTTL }

func brief(m *link.Message) bool {
	ttl, expires := expiration(m)
	return expires && ttl < briefTTL
}

// reorders reports whether a requeued message may land behind others that were returned.
func (t *transfer) reorders(m *link.Message) bool {
	return m.Redelivered && t.origin.kind == meta.TypeQuorum && !t.coversReturned
}

// harmless reports whether a message of a mixed queue may be read again.
func (t *transfer) harmless(m *link.Message) bool {
	return t.mayReread(&t.began) && t.alone() && !t.origin.brief() && !brief(m) && t.origin.affordsRereading(m.Failures)
}

// mayKeep reports whether the first source can requeue only some messages, for a second one beside it.
func (t *transfer) mayKeep() bool {
	requeuesToEnd := !t.amqp10 && t.origin.kind == meta.TypeQuorum && !t.origin.countsReturns()
	return !t.origin.singleActive() && !requeuesToEnd
}

// readsSingly reports whether a second reading may be due that needs a window of one message.
func (t *transfer) readsSingly() bool {
	if !t.mayReread(&t.began) {
		return false
	}
	both := (t.plainSeen || t.examined < sampleSize) && t.mixed() && t.alone() && !t.origin.brief()
	return t.misses > 1 || (both && !t.mayKeep())
}

// sift returns the messages of a batch that move now. The others are requeued or kept.
func (t *transfer) sift(ctx context.Context, batch []link.Message) (ready []link.Message) {
	if t.from == here || !native10(t.r.spec.Version) {
		return batch
	}
	// While the source is cancelled or has a second consumer, the count of consumers would mislead.
	reviewed := t.cancelled || t.second
	ready = make([]link.Message, 0, len(batch))
	for _, m := range batch {
		if t.amqp10 {
			restore(&m)
		}
		whole := t.note(&m, t.amqp10)
		t.reviewUnchecked()
		if !whole && !reviewed {
			reviewed = true
			t.reviewConsumers(ctx)
		}
		switch {
		case t.second:
			ready = t.takeSecond(ready, m, whole)
		case t.sorts():
			if t.takeSorted(&m, whole) {
				ready = append(ready, m)
			} else {
				t.left++
			}
		case !whole && t.rereads(&m):
			t.views = append(t.views, viewOf(&m, t.amqp10))
		case len(t.views) > 0 && t.origin.affordsRereading(m.Failures): // a broken round would return it
			t.kept = append(t.kept, m)
		default:
			ready, t.misses = append(ready, m), 0
		}
	}
	return ready
}

// reviewUnchecked names a loss when a message of AMQP 1.0 comes unannounced. Its publisher may have
// sent earlier ones too.
func (t *transfer) reviewUnchecked() {
	if !t.from10 || !t.unchecked {
		return
	}
	t.unchecked = false
	if !t.look().publishers.amqp10 {
		t.r.lose(lostFields(t.name, false))
	}
}

// rereads reports whether a plain message of the first reading needs a second one, and may get it.
// Otherwise it names what the message may lose.
func (t *transfer) rereads(m *link.Message) bool {
	t.plainSeen = t.plainSeen || t.expects10()
	switch {
	case t.mixed() && t.harmless(m) && t.misses < maxMisses && (t.window == 1 || t.mayKeep()):
		return true
	case t.sampling && t.suitsAsSample(m):
		return true
	case t.provenMixed():
		t.r.lose(lostFields(t.name, t.amqp10))
	}
	if t.reorders(m) {
		t.returned++
	}
	t.unchecked = t.unchecked || !t.amqp10
	return false
}

// takeSecond appends a message of the second reading to ready, behind the kept ones that precede it.
// A plain one without a view has overtaken the others, and waits for the next round if it can.
func (t *transfer) takeSecond(ready []link.Message, m link.Message, whole bool) []link.Message {
	i := findView(t.views, &m, whole)
	if !whole && !t.alone() {
		i = -1
	}
	switch {
	case i >= 0:
		ready = append(ready, t.takeKept(t.views[i].tag)...)
		if !whole {
			t.views[i].complete(&m)
		}
		t.views = slices.Delete(t.views, i, i+1)
	case whole:
	case t.origin.affordsRereading(m.Failures):
		t.left++
		return ready
	default:
		t.r.lose(lostFields(t.name, t.amqp10))
	}
	t.misses = 0
	return append(ready, m)
}

// takeKept returns the kept messages that the first reading has delivered before a tag.
func (t *transfer) takeKept(before uint64) (list []link.Message) {
	for ; len(t.kept) > 0 && t.kept[0].Tag < before; t.kept = t.kept[1:] {
		m := t.kept[0]
		m.Tag |= ofFirst
		list = append(list, m)
	}
	return list
}

// reread requeues the viewed messages of the first reading, and moves them in the second.
func (t *transfer) reread(ctx context.Context) error {
	n := int64(len(t.views))
	few := n+int64(len(t.kept)) < t.window/2
	t.misses++
	t.second = true
	if err := t.readAgain(ctx, n); err != nil {
		return fmt.Errorf("reading over the second protocol: %w", err)
	}
	if err := t.forwardWindow(ctx); err != nil {
		return err
	}
	if err := t.place(ctx, t.takeKept(ofFirst)); err != nil {
		return err
	}
	if err := t.ackConfirmed(); err != nil {
		return err
	}
	if len(t.views) == 0 {
		t.forgetReturns() // the end of the source counts those that it still has
	}
	left := t.left
	t.reading = reading{}
	t.sampled += n
	if !t.alone() {
		t.sampled = sampleSize
	}
	if t.held == 0 {
		t.requeue(ctx, left)
	}
	if few {
		tasks.Sleep(ctx, rereadPause)
	}
	return nil
}

// readAgain starts the second reading, of n viewed messages.
func (t *transfer) readAgain(ctx context.Context, n int64) error {
	if len(t.kept) == 0 {
		n += int64(t.held)
		t.requeue(ctx, n)
		return t.read(ctx, !t.amqp10, n)
	}
	before, err := t.r.pool.count(ctx, t.connKey(there), t.origin)
	if err != nil {
		return err
	}
	var tags []uint64
	for _, v := range t.views {
		tags = append(tags, v.tag)
	}
	first := t.source.(link.Returner)
	if err := first.Return(tags...); err != nil {
		return err
	}
	t.awaitCount(ctx, func(now counts) bool { return now.ready >= before.ready+n })
	t.source = nil
	if err := t.read(ctx, !t.amqp10, n); err != nil {
		t.source = first
		return err
	}
	t.source = bothReadings{Source: t.source, first: first}
	return nil
}

// requeue ends a cancelled source that still has n messages, and waits until they are back. RabbitMQ
// confirms the end before that, so the next reading could begin with the messages behind them.
func (t *transfer) requeue(ctx context.Context, n int64) {
	if n == 0 || !t.alone() { // beside another consumer, the count proves nothing
		t.detach()
		return
	}
	before, err := t.r.pool.count(ctx, t.connKey(there), t.origin)
	t.detach()
	if err == nil { // continues meets an error again
		t.awaitCount(ctx, func(now counts) bool { return now.ready >= before.ready+n })
	}
}

// ofFirst marks the tag of a kept message during the second reading.
const ofFirst = 1 << 63

// bothReadings is the source of a second reading, together with that of the kept messages.
type bothReadings struct {
	link.Source
	first link.Source
}

func (b bothReadings) Ack(tags ...uint64) error {
	var first, second []uint64
	for _, tag := range tags {
		if tag&ofFirst != 0 {
			first = append(first, tag&^ofFirst)
		} else {
			second = append(second, tag)
		}
	}
	return errors.Join(b.first.Ack(first...), b.Source.Ack(second...))
}

func (b bothReadings) Close() {
	b.Source.Close()
	b.first.Close()
}
