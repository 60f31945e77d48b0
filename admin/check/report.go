package check

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/losses"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maxListed bounds the sentences of each kind in an answer.
const maxListed = 100

// Object is what a finding is about.
type Object struct {
	Kind  string // such as "queue", "stream" or "exchange"
	VHost string // empty for an object of the whole cluster
	Name  string
}

// Queue returns the Object of a queue.
func Queue(vhost, name string) Object { return Object{losses.Queue, vhost, name} }

// Exchange returns the Object of an exchange.
func Exchange(vhost, name string) Object { return Object{losses.Exchange, vhost, name} }

func (o Object) String() string {
	if o.VHost == "" {
		return fmt.Sprintf("%s '%s'", o.Kind, o.Name)
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", o.Kind, o.Name, o.VHost)
}

// Report collects the findings of one command. The zero value has none.
type Report struct {
	mu                sync.Mutex // guards the rest
	failures, leftOut sentences
	unrecorded        []loss
}

// sentences is a set, so a finding that is made twice counts once.
type sentences struct {
	known    map[string]bool
	unlisted uint64 // those that an added Check has only counted
}

func (s *sentences) add(sentence string) (isNew bool) {
	if s.known == nil {
		s.known = map[string]bool{}
	}
	sentence = strings.ToValidUTF8(sentence, "\uFFFD") // names are any bytes
	isNew = !s.known[sentence]
	s.known[sentence] = true
	return isNew
}

func (s *sentences) merge(listed []string, count uint64) {
	for _, sentence := range listed {
		s.add(sentence)
	}
	s.unlisted += count - min(count, uint64(len(listed)))
}

func (s *sentences) first() (listed []string, count uint64) {
	all := slices.Sorted(maps.Keys(s.known))
	return all[:min(len(all), maxListed)], uint64(len(all)) + s.unlisted
}

// loss is messages that were left out.
type loss struct {
	Object
	messages uint64
	why      string
}

// Failf notes something promised that is missing or different, or that the command cannot carry.
func (r *Report) Failf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures.add(fmt.Sprintf(format, args...))
}

// Unchecked notes that err has kept the command from checking what, which is an Object or a text. That
// is a failure too.
func (r *Report) Unchecked(what any, err error) {
	r.Failf("%v could not be checked: %s", what, status.Convert(err).Message())
}

// Equal fails unless a number is as promised. what names it, such as "messages" or "next offset".
func (r *Report) Equal(o Object, what string, promised, found uint64) {
	if found != promised {
		r.Failf("%v: %s is %d instead of %d", o, what, found, promised)
	}
}

// AtLeast is Equal for a number that clients may have raised since.
func (r *Report) AtLeast(o Object, what string, promised, found uint64) {
	r.Equal(o, what, promised, min(found, promised))
}

// Definitions fails for each definition that is missing or different. plan is the definitions.Diff of
// the present state and the promised definitions. What else is there is no failure.
func (r *Report) Definitions(plan definitions.Plan) {
	for _, step := range plan {
		switch step.Action {
		case definitions.Create:
			r.Failf("%s is missing", step.Subject())
		case definitions.Update, definitions.Conflict:
			r.Failf("%s differs (found -> promised): %s", step.Subject(), step.Differences())
		}
	}
}

// DeadLetterTarget returns the exchange to which settings send the dead letters of a queue in a vhost,
// or the queue if they name one by the default exchange. The result has only its name, or is nil.
func DeadLetterTarget(vhost string, set *policy.Settings) meta.Entity {
	switch x, key := set.DeadLetterExchange, set.DeadLetterRoutingKey; {
	case x != nil && *x != "":
		return &meta.Exchange{VHost: vhost, Name: *x}
	case x != nil && key != nil:
		return &meta.Queue{VHost: vhost, Name: *key}
	}
	return nil
}

// DeadLetters fails if s lacks the DeadLetterTarget of a queue that a command has declared.
func (r *Report) DeadLetters(s *meta.State, queue Object, set *policy.Settings) {
	const lacks = "%v loses its dead letters, because %s '%s' is missing: declare that, and repeat the command"
	switch target := DeadLetterTarget(queue.VHost, set).(type) {
	case *meta.Exchange:
		if s.Exchange(target.VHost, target.Name) == nil {
			r.Failf(lacks, queue, "its dead-letter exchange", target.Name)
		}
	case *meta.Queue:
		if s.Queue(target.VHost, target.Name) == nil {
			r.Failf(lacks, queue, "its dead-letter queue", target.Name)
		}
	}
}

// LeaveOut announces an object that the command leaves out by design. messages are those that are lost
// with it; see Record. why is a clause, such as "it is not durable".
func (r *Report) LeaveOut(o Object, messages uint64, why string) {
	sentence := fmt.Sprintf("%v: %s", o, why)
	if messages > 0 {
		sentence = fmt.Sprintf("%v, with %d messages: %s", o, messages, why)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leftOut.add(sentence) && messages > 0 {
		r.unrecorded = append(r.unrecorded, loss{o, messages, why})
	}
}

// Record enters the messages of LeaveOut in the losses of b, each once. Only the run that has dropped
// them calls it, so that a repeated command does not count them again.
func (r *Report) Record(ctx context.Context, b *cluster.Broker) {
	r.mu.Lock()
	list := r.unrecorded
	r.unrecorded = nil
	r.mu.Unlock()
	for _, l := range list {
		at := losses.Place{VHost: b.State().VHostIdentity(l.VHost), Kind: losses.Queue, Name: l.Name}
		if l.Kind == losses.Exchange {
			at.Kind = losses.Exchange
		}
		b.Records().NoteRemoval(ctx, losses.Source{Place: at, Reason: losses.LeftOut, Cause: l.why}, l.messages)
	}
}

// Add takes over the findings of another node or call. c may be nil.
func (r *Report) Add(c *adminv1.Check) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures.merge(c.GetFailures(), c.GetFailureCount())
	r.leftOut.merge(c.GetLeftOut(), c.GetLeftOutCount())
}

// Proto returns the findings for an answer, sorted.
func (r *Report) Proto() *adminv1.Check {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := new(adminv1.Check)
	c.Failures, c.FailureCount = r.failures.first()
	c.LeftOut, c.LeftOutCount = r.leftOut.first()
	return c
}

// ErrFailed is the cause of the errors of Err.
var ErrFailed = errors.New("the result is not as promised")

// Err returns an error with a line for each failure, or nil if there is none. c is nil in the answer of
// an earlier release.
func Err(c *adminv1.Check) error {
	lines := withRest(c.GetFailures(), c.GetFailureCount())
	if len(lines) == 0 {
		return nil
	}
	return fmt.Errorf("%w:\n  %s", ErrFailed, strings.Join(lines, "\n  "))
}

// Announcements returns a line for each thing that is left out.
func Announcements(c *adminv1.Check) []string {
	lines := withRest(c.GetLeftOut(), c.GetLeftOutCount())
	for i := range lines {
		lines[i] = "left out: " + lines[i]
	}
	return lines
}

func withRest(listed []string, count uint64) []string {
	lines := slices.Clone(listed)
	if n := uint64(len(listed)); count > n {
		lines = append(lines, fmt.Sprintf("%d more", count-n))
	}
	return lines
}
