//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The ways to interrupt a command.
const (
	notAtAll   = "not at all"
	byCtrlC    = "by Ctrl-C"
	byKill     = "by a kill"
	byNodeKill = "by a kill of the node"
)

// interruptions runs the commands of a migration, and interrupts each once.
type interruptions struct {
	*migration
	random *rand.Rand
	way    string
	took   map[string]time.Duration // by verb, without an interruption
}

// TestMigrationSurvivesInterruptions interrupts start, finish, back and abort at random points, and
// repeats them. Each round must leave what the first, undisturbed one leaves.
func TestMigrationSurvivesInterruptions(t *testing.T) {
	t.Parallel()
	m := &interruptions{migration: newMigration(t, 1, testrabbit.Options{Version: testrabbit.V4}), random: testwait.Rand(t),
		took: make(map[string]time.Duration)}
	ways := []string{notAtAll, byCtrlC, byKill, byNodeKill}
	for i, way := range size(ways, append(ways, byCtrlC, byKill, byNodeKill)) {
		m.way = way
		m.round(fmt.Sprint("round", i))
	}
}

const (
	interruptedBacklog = 2000
	interruptedWindow  = 32
)

func (m *interruptions) round(name string) {
	m.there().withClose(func(c *migrationClient) {
		c.declare(name, nil)
		c.send(name, 0, interruptedBacklog, durableMessage)
	})
	m.old.API(m.t, "PUT", "policies/%2F/"+name, `{"pattern":"^`+name+`$","definition":{"max-length":100000}}`, nil)
	start := fmt.Sprintf("start --prefetch %d --from %s", interruptedWindow, m.from)
	m.complete(start, "")
	m.wantParts(m.run("definitions", "export"), name+".#", "^"+name+"$")
	m.complete("finish --wait 2m", " --from "+m.from)
	m.checkEnd("finished", name, m.here, m.there)

	name += "-new"
	m.here().withClose(func(c *migrationClient) {
		c.declare(name, nil)
		c.send(name, 0, interruptedBacklog, durableMessage)
	})
	m.script(`policies set ` + name + ` ^` + name + `$ {"max-length":200000}`)
	m.complete(fmt.Sprintf("back --wait 2m --prefetch %d --to %s", interruptedWindow, m.from), "")
	m.checkEnd("aborted", name, m.there, m.here)
	if !m.rabbitLists("policies", name) || !m.rabbitLists("bindings", name+".#") {
		m.t.Errorf("RabbitMQ lacks the policy or the binding of %s", name)
	}

	begin := time.Now()
	m.script("migrate " + start)
	m.took["start"] = min(m.took["start"], time.Since(begin)) // the very first one is slower
	m.here().withClose(func(c *migrationClient) { c.send(name, 0, interruptedBacklog, durableMessage) })
	m.complete("abort --wait 2m", " --from "+m.from)
	m.checkEnd("aborted", name, m.there, m.here)
}

// complete interrupts a command, and repeats it. A repetition may fail only because it asks for login.
func (m *interruptions) complete(line, login string) {
	verb := strings.Fields(line)[0]
	line = "migrate " + line
	out, err := m.repeat(verb, line)
	if err != nil && login != "" && strings.Contains(out, "no longer has a login there") {
		m.t.Logf("the repetition of %s needs the login", verb)
		out, err = m.try(strings.Fields(line + login)...)
	}
	if err != nil {
		m.t.Fatalf("the repetition of %s: %v\n%s", verb, err, out)
	}
}

// repeat returns the outcome of a command that follows an interrupted one.
func (m *interruptions) repeat(verb, line string) (string, error) {
	if m.way == notAtAll {
		begin := time.Now()
		out := m.run(strings.Fields(line)...)
		m.took[verb] = time.Since(begin)
		return out, nil
	}
	m.interrupt(verb, line)
	return m.try(strings.Fields(line)...)
}

// interrupt waits for a random part of the command's time. Most of that is spent waiting, so it may
// instead aim at the steps that follow the end.
func (m *interruptions) interrupt(verb, line string) {
	node := m.nodes[0]
	ends := func() int { return strings.Count(node.log(0), "the migration has ended") }
	before, cmd := ends(), m.command(m.t.Context(), strings.Fields(line)...)
	testmust.Succeed(m.t, cmd.Start())
	share, afterEnd := m.random.Float64(), m.random.IntN(3) == 0 && verb != "start" && !strings.Contains(line, " trial ")
	span := m.took[verb]
	if verb == "start" { // its last part only waits for the job
		span /= 2
	}
	if afterEnd {
		for begin := time.Now(); ends() == before && time.Since(begin) < 4*patience; {
			tasks.Sleep(m.t.Context(), 20*time.Millisecond)
		}
		span = 500 * time.Millisecond
	}
	tasks.Sleep(m.t.Context(), time.Duration(share*float64(span)))
	switch m.way { // a signal fails only if the command has ended
	case byCtrlC:
		_ = cmd.Process.Signal(os.Interrupt)
	case byKill:
		_ = cmd.Process.Kill()
	case byNodeKill:
		node.kill()
		defer node.start()
	}
	m.t.Logf("%s is interrupted %s, at %.2f of %v (after the end: %t): %v", verb, m.way, share, span, afterEnd, cmd.Wait())
}

// checkEnd takes all messages of a queue from the broker at which they belong.
func (m *interruptions) checkEnd(phase, queue string, arrived, left func() *migrationClient) {
	m.t.Helper()
	if s := m.status(); s.Phase != phase || m.rabbitLists("users", "brokerd.migration") {
		m.t.Errorf("want the phase %s and no user of the migration: %+v", phase, s)
	}
	m.wantDepth(left(), queue, 0)
	c := arrived()
	defer c.close()
	count, allowed := depth(m.t, c.Channel, queue), 0
	if m.way == byNodeKill { // it also forgets the acknowledgements that it has not stored
		allowed = interruptedBacklog
	}
	deliveries, err := c.Consume(queue, "", true, false, false, false, amqp.Table{})
	c.ok(err)
	bodies := make(map[string]bool)
	for range count {
		select {
		case d := <-deliveries:
			bodies[string(d.Body)] = true
		case <-time.After(patience):
			m.t.Fatalf("%s delivers only %d of %d messages", queue, len(bodies), count)
		}
	}
	if len(bodies) != interruptedBacklog || count > interruptedBacklog+allowed {
		m.t.Errorf("%s has %d messages, %d of them different; want %d", queue, count, len(bodies), interruptedBacklog)
	}
}
