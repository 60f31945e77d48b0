//go:build e2e

package differential

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// program is a list of steps in one vhost. The names of all its objects begin with its own.
type program struct {
	name, vhost string
	steps       []step
	half        int // the number of steps before the nodes restart, if they do
}

type step struct {
	text string
	run  func(*side)
	// repeat marks a step without effects. It runs until the brokers agree.
	repeat bool
	// differs marks a step that shows a row of differences.yaml. It fails if the brokers agree.
	differs bool
	// judge, if set, runs after both sides. It reports the measurements that are too far apart.
	judge func(report)
}

// report adds a fact in which the brokers differ.
type report func(path string, rabbit, brokerd any)

// weigh adds a step whose results need not be equal.
func weigh[T any](p *program, text string, run func(*side) T, judge func(rabbit, brokerd T, differ report)) {
	var results [2]T
	p.steps = append(p.steps, step{
		text:  text,
		run:   func(s *side) { results[either(s.model, 0, 1)] = run(s) },
		judge: func(differ report) { judge(results[0], results[1], differ) },
	})
}

func (p *program) add(text string, run func(*side)) {
	p.steps = append(p.steps, step{text: text, run: run})
}

func (p *program) await(text string, run func(*side)) {
	p.steps = append(p.steps, step{text: text, run: run, repeat: true})
}

// side is the state of one program on one broker.
type side struct {
	*broker
	link                             // to that node
	parked          map[*broker]link // to the other nodes
	vhost           string
	facts           facts          // of the current step
	model           bool           // it is the first of the pair
	extraFailures   map[string]int // by queue and label; see discount
	classicFailures map[string]int // likewise
	rivals          *rivals
	sessions        map[string]*testmqtt.Client
	events          <-chan amqp.Delivery
	counters        map[string]float64
	accepted        []int // the jobs of the last burst that were confirmed
	observed        *observed
	cleanups        []func(*side)
}

// link is a side's connection of AMQP 0-9-1 to one node.
type link struct {
	conn    *amqp.Connection
	ch      *amqp.Channel
	returns chan amqp.Return
}

// moveTo lets the side use another node, if the broker has several. Any number stands for one.
func (s *side) moveTo(node int) {
	if len(s.peers) > 0 {
		if s.parked == nil {
			s.parked = map[*broker]link{}
		}
		s.parked[s.broker] = s.link
		s.broker = s.peers[node%len(s.peers)]
		s.link = s.parked[s.broker]
	}
}

// failure is the panic that ends a step which cannot go on.
type failure struct{ error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func either[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

var patience = 2 * testwait.Patience

// poll reports whether ok returns true in time.
func poll(ok func() bool) bool { return pollFor(patience, ok) }

func pollFor(limit time.Duration, ok func() bool) bool {
	begin := time.Now()
	for pause := time.Millisecond; !ok(); pause = min(2*pause, time.Second/2) {
		if time.Since(begin) > limit {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

func until(what string, ok func() bool) {
	if !poll(ok) {
		check(fmt.Errorf("no %s after %v", what, patience))
	}
}

func next[T any](c <-chan T) (v T) {
	ok := false
	select {
	case v, ok = <-c:
	case <-time.After(patience):
	}
	if !ok {
		check(fmt.Errorf("no %T has come", v))
	}
	return v
}

func (s *side) try(run func(*side)) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			err = r.error
		default:
			panic(r)
		}
	}()
	s.facts = facts{}
	run(s)
	return nil
}

func (s *side) later(cleanup func(*side)) { s.cleanups = append(s.cleanups, cleanup) }

func (s *side) close() (err error) {
	for _, cleanup := range slices.Backward(s.cleanups) {
		err = errors.Join(err, s.try(cleanup))
	}
	for node := range max(1, len(s.peers)) {
		if s.moveTo(node); s.conn != nil {
			_ = s.conn.Close() // a step may have broken it
		}
	}
	return err
}

// play runs p, and fails with its listing if the brokers differ in a way that known does not list.
func (p *program) play(t *testing.T, brokers pair, known table) {
	g := p.begin(brokers)
	if g.advance(len(p.steps), known); g.differs {
		t.Errorf("the brokers differ (! PATH: RABBITMQ => BROKERD) %s", g.report())
	}
	testmust.Succeed(t, g.close())
}

// game is one run of a program on two brokers.
type game struct {
	*program
	sides   [2]*side
	done    int // steps
	listing string
	differs bool
	parted  bool // further steps would say nothing
}

func (p *program) begin(brokers pair) *game {
	g := &game{program: p}
	for i, b := range brokers {
		g.sides[i] = &side{broker: b, vhost: p.vhost, sessions: map[string]*testmqtt.Client{}, model: i == 0,
			extraFailures: map[string]int{}, classicFailures: map[string]int{}}
	}
	return g
}

// advance runs the steps that are left of the first n.
func (g *game) advance(n int, known table) {
	for ; g.done < n && !g.parted; g.done++ {
		step, node := g.steps[g.done], int(crc32.ChecksumIEEE(fmt.Append(nil, g.name, g.done))%3)
		if g.sides[1].moveTo(node); len(g.sides[1].peers) > 0 {
			step.text = fmt.Sprintf("(node %d) %s", node, step.text)
		}
		lines, goOn := step.compare(g.sides, known)
		if g.parted = !goOn; !step.repeat || len(lines) > 0 {
			g.listing += fmt.Sprintf("%3d %s\n", g.done+1, strings.ReplaceAll(step.text, "\n", "\n      "))
		}
		for _, line := range lines {
			g.listing, g.differs = g.listing+"    ! "+line+"\n", true
		}
	}
}

func (g *game) report() string { return fmt.Sprintf("in vhost %s:\n%s", g.vhost, g.listing) }

func (g *game) close() error { return errors.Join(g.sides[1].close(), g.sides[0].close()) }

// compare runs the step and returns the unlisted differences. goOn is false if the states of the
// brokers have parted, so that further steps would say nothing.
func (s step) compare(sides [2]*side, known table) (lines []string, goOn bool) {
	var errs [2]error
	agreed := poll(func() bool {
		var both sync.WaitGroup
		for i, side := range sides {
			both.Go(func() { errs[i] = side.try(s.run) })
		}
		both.Wait()
		// On a busy machine RabbitMQ may fail to start a quorum queue, and then removes it.
		for tries := 0; tries < 5 && strings.Contains(fmt.Sprint(sides[0].facts), "cluster_not_formed"); tries++ {
			errs[0] = sides[0].try(s.run)
		}
		if s.judge != nil && cmp.Or(errs[:]...) == nil {
			s.judge(func(path string, rabbit, brokerd any) {
				sides[0].facts[path], sides[1].facts[path] = fmt.Sprint(rabbit), fmt.Sprint(brokerd)
			})
		}
		lines = known.unlisted(sides[0].facts, sides[1].facts)
		return !s.repeat || len(lines) == 0 || cmp.Or(errs[:]...) != nil
	})
	if cmp.Or(errs[:]...) != nil {
		return []string{fmt.Sprintf("the step failed: %v => %v", errs[0], errs[1])}, false
	}
	if s.differs && maps.Equal(sides[0].facts, sides[1].facts) {
		lines = append(lines, fmt.Sprintf("the brokers agree, against %s: %v", differencesFile, sides[0].facts))
	}
	return lines, agreed && !slices.ContainsFunc(lines, aboutMessages.MatchString)
}
