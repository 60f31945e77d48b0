package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// work is what to do. Message n goes to queue n % queues, and consumer n reads queue n % queues.
// The flags describe the other fields.
type work struct {
	nodes       []string // client n uses node n % len(nodes); the first node leads a single queue
	name        string   // new in each run, so that no run meets another's queues
	variant     string
	durable     bool // stored, confirmed and acknowledged one by one; otherwise none of these
	backlog     bool
	size        int
	queues      int
	publishers  int
	consumers   int
	connections int
	window      int
	prefetch    int
	lag         int
	most        int
	warmup      time.Duration
	duration    time.Duration
}

// driver speaks one protocol.
type driver interface {
	declare()
	// publisher opens connection n, which reports its confirms to w.
	publisher(n int, w *window) sender
	// consume opens connection n with a consumer for each of the queues. It returns when they exist.
	consume(n int, queues []int, s *sink)
	// left waits for the last acknowledgements to take effect. It returns how many messages the
	// broker still has, or 0 if the protocol does not tell.
	left() int
	remove()
}

// sender is the connection of a publisher.
type sender interface {
	// add buffers a message whose body is head and then rest.
	add(queue int, head, rest []byte)
	flush()
	// finish asks for the last confirms.
	finish()
}

var drivers = map[string]driver{
	"amqp091": &amqp091{},
	"amqp10":  amqp10{},
	"kafka":   &kafka{},
	"nats":    &nats{},
	"pulsar":  pulsar{},
}

var (
	job   work // constant once the flags are read
	all   = newTally()
	phase atomic.Value // what the program is doing, for the text of a failure
)

func main() {
	protocol := flag.String("protocol", "amqp091", "amqp091, amqp10, nats, kafka or pulsar")
	nodes := flag.String("nodes", "127.0.0.1:5672", "`addresses`, with commas; each gets a replica")
	pids := flag.String("pids", "", "the broker's `processes`")
	disks := flag.String("disks", "", "a `directory` on each of the broker's disks")
	limit := flag.Duration("limit", time.Minute, "give up after this `time`")
	header := flag.Bool("columns", false, "only print the names of the figures")
	flag.StringVar(&job.variant, "variant", "", "amqp091: quorum; nats: core or atomic; kafka: sync")
	flag.BoolVar(&job.durable, "durable", false, "store, confirm and acknowledge each message")
	flag.BoolVar(&job.backlog, "backlog", false, "publish first and consume later; prints two lines")
	flag.IntVar(&job.size, "size", 1024, "`bytes` of a body, from 16 to 4 MiB")
	flag.IntVar(&job.queues, "queues", 1, "queues")
	flag.IntVar(&job.publishers, "publishers", 1, "connections that publish")
	flag.IntVar(&job.consumers, "consumers", 1, "consumers")
	flag.IntVar(&job.connections, "connections", 0, "connections that consumers share; 0: one each")
	flag.IntVar(&job.window, "window", 1000, "unconfirmed `messages` of a publisher")
	flag.IntVar(&job.prefetch, "prefetch", 1000, "unacknowledged `messages` of a consumer")
	flag.IntVar(&job.lag, "lag", 10000, "publishers wait while so many `messages` are undelivered")
	flag.IntVar(&job.most, "most", mostMessages/2, "publishers stop after about so many `messages`")
	flag.DurationVar(&job.warmup, "warmup", time.Second, "`time` that does not count")
	flag.DurationVar(&job.duration, "duration", 5*time.Second, "`time` that counts")
	flag.Parse()
	if *header {
		fmt.Println(strings.Join(columns, "\t"))
		return
	}
	job.nodes = strings.Split(*nodes, ",")
	job.name = fmt.Sprintf("q%x", rand.Uint32())
	if job.connections == 0 {
		job.connections = job.consumers
	}

	phase.Store("reading the flags")
	d := drivers[*protocol]
	switch {
	case d == nil:
		fail("unknown protocol %q", *protocol)
	case job.size < headSize || job.size > maxSize:
		fail("-size must be from %d to %d", headSize, maxSize)
	case min(job.queues, job.publishers, job.connections, job.window, job.prefetch) < 1:
		fail("queues, clients, the window and the prefetch must be at least 1")
	case job.consumers%job.connections != 0:
		fail("-consumers must be a multiple of -connections")
	}

	phase.Store("declaring")
	time.AfterFunc(*limit, func() { fail("no end after %v", *limit) })
	m := newMeter(strings.Fields(*pids), strings.Fields(*disks))
	d.declare()
	if job.backlog {
		fillAndDrain(d, m)
	} else {
		flow(d, m)
	}
}

var itoa = strconv.Itoa

func queueName(n int) string { return job.name + "-" + itoa(n) }
func node(n int) string      { return job.nodes[n%len(job.nodes)] }

// failing is never unlocked, so that only the first failure is printed.
var failing sync.Mutex

func fail(format string, args ...any) {
	failing.Lock()
	fmt.Fprintf(os.Stderr, "%v: %s\nsent %d, confirmed %d, received %d\n",
		phase.Load(), fmt.Sprintf(format, args...),
		all.sent.Load(), all.confirmed.Load(), all.received.Load())
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
