package migrate

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// losses are sentences about what the migration could not carry. They are saved with the progress,
// and stay in the status after the end. It is safe for concurrent use.
type losses struct {
	mu sync.Mutex
	// The value is false for a loss that happens only if the job fails now. The next job takes it
	// as final.
	final   map[string]bool
	changed bool // since the last call of unsaved
}

// fieldsOf10 and fieldsOf091 are what RabbitMQ shows only over the protocol of a message.
const (
	fieldsOf10  = "subject, to, group sequence, absolute expiry, footer, and the types of ids and values"
	fieldsOf091 = "cluster_id, and the tables and arrays in headers that do not begin with x-"
)

// lostFields is for a queue with both kinds of messages that was read over only one protocol.
func lostFields(n name, over10 bool) string {
	if over10 {
		return text(fmt.Sprintf("messages from AMQP 0-9-1 in queue %s may have arrived without %s, because it was read over 1.0", n, fieldsOf091))
	}
	return text(fmt.Sprintf("messages from AMQP 1.0 in queue %s may have arrived without %s, because it was read over 0-9-1", n, fieldsOf10))
}

func lostBatches(n name) string {
	return text(fmt.Sprintf("stream %s was read over AMQP, so any compressed batches in it were not copied", n))
}

func lostBacklog(n name) string {
	return text(fmt.Sprintf("the migration was interrupted as the last consumer of the auto-delete queue %s, so RabbitMQ may have deleted messages with it", n))
}

func lostToLimit(n name) string {
	return text(fmt.Sprintf("a reading of queue %s has broken, and RabbitMQ may have discarded or dead-lettered messages at their delivery limit", n))
}

// add records a loss, and reports whether it is new.
func (l *losses) add(sentence string, final bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	was, known := l.final[sentence]
	if !known && len(l.final) >= maxSentences {
		return false
	}
	if l.final == nil {
		l.final = make(map[string]bool)
	}
	l.final[sentence], l.changed = was || final, l.changed || !known
	return final && !was
}

// avert withdraws a loss that is not final.
func (l *losses) avert(sentence string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if final, known := l.final[sentence]; known && !final {
		delete(l.final, sentence)
		l.changed = true
	}
}

// pending reports whether a loss is recorded but not final.
func (l *losses) pending(sentence string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	final, known := l.final[sentence]
	return known && !final
}

func (l *losses) list(onlyFinal bool) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.final)), func(s string) bool { return onlyFinal && !l.final[s] })
}

func (l *losses) unsaved() (changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	changed, l.changed = l.changed, false
	return changed
}

// lose records a final loss.
func (r *runner) lose(sentence string) {
	if r.losses.add(sentence, true) {
		r.log.Warn("the migration could not carry everything", "loss", sentence)
	}
}
