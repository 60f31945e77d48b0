package perf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// dialAhead is the default of Options.ConnectAhead.
const dialAhead = 32

// run is one measurement. The goroutine of Run owns it; connections call fail and blocked.
type run struct {
	o                 *Options
	topology          *topology
	clock             clock
	tag               uint8 // of the messages
	readBuffer        int
	frameMax          uint32
	latency, confirms *recorder
	verifier          *verifier // nil without verification

	publishing []*publishing
	consuming  []*consuming
	callers    []*caller
	control    *control // nil with Options.BareAddresses and over MQTT

	failed chan error // the first failure

	mu      sync.Mutex
	reasons []string // of blockages, each once
}

// Run generates load until it is done or ctx ends, and then stops gracefully. The report is nil if
// the run could not start, and partial if a connection failed. A failed verification is not an
// error: see [Report.Verification].
func Run(ctx context.Context, o Options) (*Report, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if u := readBrokerUsage(o.BrokerPIDs); u.err != nil {
		return nil, u.err
	}
	if o.usesStreams() {
		o.setStreamDefaults()
	}
	if o.QoS > 0 {
		o.Confirm = cmp.Or(o.Confirm, defaultMQTTWindow)
	}
	r := &run{
		o:        &o,
		topology: newTopology(&o),
		clock:    newClock(),
		tag:      uint8(rand.N(256)),
		latency:  newRecorder(2 * runtime.GOMAXPROCS(0)),
		confirms: newRecorder(2 * runtime.GOMAXPROCS(0)),
		failed:   make(chan error, 1),
	}
	if o.Verify {
		r.verifier = newVerifier(r.tag, o.Producers == 0, r.topology.copies())
	}
	var endpoints []endpoint
	for _, u := range slices.Concat(o.URIs, o.StreamURIs) {
		e, err := parseURI(u)
		if err != nil {
			return nil, err
		}
		endpoints = append(endpoints, e)
	}
	r.readBuffer, r.frameMax = bufferSizes(connections(o.Producers, o.Channels) + connections(o.Consumers, o.Channels))
	if o.BareAddresses || o.usesMQTT() {
		return r.load(ctx, endpoints)
	}

	var err error
	if r.control, err = dialControl(ctx, endpoints[0], r.topology); err != nil {
		return nil, err
	}
	if len(o.StreamURIs) > 0 {
		endpoints = endpoints[len(o.URIs):]
	}
	report, err := (*Report)(nil), r.control.setUp(ctx, endpoints)
	if err == nil {
		report, err = r.load(ctx, endpoints)
	}
	if cleaning := r.control.tearDown(); cleaning != nil && !isRefusedByConnection(err) {
		err = errors.Join(err, cleaning)
	}
	return report, err
}

// isRefusedByConnection reports whether the broker closed a connection, so that cleanup must fail.
func isRefusedByConnection(err error) bool {
	var r *refusal
	return errors.As(err, &r) && r.what == "connection"
}

func connections(members, channels int) int { return (members + channels - 1) / channels }

// load connects, runs the load and closes the connections.
func (r *run) load(ctx context.Context, endpoints []endpoint) (*Report, error) {
	for i := range endpoints {
		endpoints[i].delay, endpoints[i].amqp10 = r.o.LineDelay, r.o.AMQP10
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	defer r.closeSockets() // ends the readers
	begin := r.clock.now()
	if err := r.connect(ctx, endpoints, &readers); err != nil {
		return nil, err
	}
	for _, b := range r.consuming {
		select {
		case <-b.ready:
		case err := <-r.failed:
			return nil, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	stop := make(chan struct{})
	var writers sync.WaitGroup
	now := r.clock.now()
	for _, b := range r.publishing {
		for _, p := range b.producers {
			p.start(now, r.o)
		}
		readers.Go(b.read)
		writers.Go(func() { b.write(stop) })
	}
	for _, k := range r.callers {
		writers.Go(func() { k.repeat(stop) })
	}
	published := make(chan struct{})
	go func() {
		writers.Wait()
		close(published)
	}()

	m := newMeter(r, now)
	err := r.watch(ctx, m, stop, published)
	if err != nil {
		m.failed = true
		r.closeSockets()
	}
	<-published
	for _, b := range r.consuming {
		b.finish()
	}
	for _, b := range r.consuming {
		<-b.closed
	}
	if err == nil {
		select {
		case err = <-r.failed: // while closing
			m.failed = true
		default:
		}
	}
	report := m.report()
	report.Connected = time.Duration(now - begin).Seconds()
	return report, err
}

// watch runs until the load is over. It closes stop to end the producers, and awaits published.
func (r *run) watch(ctx context.Context, m *meter, stop chan struct{}, published <-chan struct{}) error {
	stopPublishing := sync.OnceFunc(func() {
		close(stop)
		for _, b := range r.publishing {
			b.limitWrites()
		}
		for _, k := range r.callers {
			if k.c != nil {
				_ = k.c.socket.SetDeadline(time.Now().Add(settleLimit))
			}
		}
	})
	defer stopPublishing()
	tick := time.NewTicker(r.o.ReportInterval)
	defer tick.Stop()
	var warm, deadline <-chan time.Time
	if r.o.Warmup > 0 {
		warm = time.After(r.o.Warmup)
	}
	if r.o.Duration > 0 {
		deadline = time.After(r.o.Warmup + r.o.Duration)
	}
	var drain *drain
	interrupt := ctx.Done()
	look := time.NewTicker(drainLook)
	defer look.Stop()
	if r.o.onlyConsumes() {
		published = nil
		if r.o.Drain || r.o.Verify && r.o.Duration == 0 {
			drain = newDrain(r)
		}
	}
	for {
		select {
		case err := <-r.failed:
			return err
		case <-interrupt:
			interrupt = nil
			r.notice("interrupted")
			m.interrupted = true
			if published == nil {
				return nil
			}
			stopPublishing()
		case <-warm:
			m.begin()
			tick.Reset(r.o.ReportInterval)
		case <-tick.C:
			m.tick()
		case <-deadline:
			if r.o.onlyConsumes() {
				return nil
			}
			m.endPauses()
			stopPublishing()
		case <-published:
			published = nil
			wanted := r.o.Verify || !m.interrupted && (r.o.Drain || r.o.Count > 0)
			if r.o.Consumers == 0 || r.o.Operation != "" || !wanted {
				return nil
			}
			drain = newDrain(r)
		case <-look.C:
			if drain == nil {
				continue
			}
			if over, err := drain.over(); over || err != nil {
				return err
			}
		}
	}
}

// fail ends the run with the first error.
func (r *run) fail(err error) { tasks.Offer(r.failed, err) }

func (r *run) blocked(connection, reason string) {
	r.mu.Lock()
	known := slices.Contains(r.reasons, reason)
	if !known {
		r.reasons = append(r.reasons, reason)
	}
	r.mu.Unlock()
	if !known {
		r.notice("%s is blocked by the broker: %s", connection, reason)
	}
}

func (r *run) notice(format string, args ...any) {
	if r.o.Progress != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		fmt.Fprintf(r.o.Progress, format+"\n", args...)
	}
}

// closeSockets unblocks all readers and writers.
func (r *run) closeSockets() {
	for _, k := range r.callers {
		if k.c != nil {
			k.c.socket.Close()
		}
	}
	for _, b := range r.publishing {
		b.cut.Store(true)
		b.c.socket.Close()
	}
	for _, b := range r.consuming {
		b.c.socket.Close()
	}
}

// connect opens the connections. Consumers come first, so that no unwanted backlog builds up.
func (r *run) connect(ctx context.Context, endpoints []endpoint, readers *sync.WaitGroup) (err error) {
	if r.o.Operation.needsBacklog() {
		if err := r.fillQueues(ctx); err != nil {
			return fmt.Errorf("filling the queues: %w", err)
		}
	} else if r.consuming, err = openAll(ctx, r, r.o.Consumers, endpoints, openConsuming); err != nil {
		return err
	}
	for _, b := range r.consuming {
		readers.Go(b.read)
	}
	if r.o.Operation != "" {
		return r.connectCallers(ctx, endpoints)
	}
	r.publishing, err = openAll(ctx, r, r.o.Producers, endpoints, openPublishing)
	return err
}

// openAll opens the connections for n channels. Even after an error it returns those that are open.
func openAll[T any](ctx context.Context, r *run, n int, endpoints []endpoint,
	open func(ctx context.Context, r *run, first, n int, e endpoint) (*T, error)) ([]*T, error) {
	all := make([]*T, connections(n, r.o.Channels))
	err := r.parallel(len(all), func(i int) (err error) {
		first := i * r.o.Channels
		all[i], err = open(ctx, r, first, min(r.o.Channels, n-first), endpoints[i%len(endpoints)])
		return err
	})
	return slices.DeleteFunc(all, func(c *T) bool { return c == nil }), err
}

// parallel calls open for 0 to n-1, Options.ConnectAhead at a time. It stops at the first error.
func (r *run) parallel(n int, open func(i int) error) error {
	var wg sync.WaitGroup
	slots := make(chan struct{}, cmp.Or(r.o.ConnectAhead, dialAhead))
	failed := make(chan error, n)
	for i := 0; i < n && len(failed) == 0; i++ {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := open(i); err != nil {
				failed <- err
			}
		})
	}
	wg.Wait()
	close(failed)
	return <-failed
}
