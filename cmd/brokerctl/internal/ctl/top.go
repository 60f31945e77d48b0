package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/term"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// sum adds up a stat of all nodes.
func sum[N float64 | uint64](r *adminv1.WatchRatesResponse, stat func(*adminv1.NodeRates) N) N {
	var total N
	for _, n := range r.GetNodes() {
		total += stat(n)
	}
	return total
}

// rateColumn sums a rate over all nodes.
func rateColumn(name string, stat func(*adminv1.NodeRates) float64, extra bool) output.Column[*adminv1.WatchRatesResponse] {
	return output.Column[*adminv1.WatchRatesResponse]{Name: name, Extra: extra,
		Get: func(r *adminv1.WatchRatesResponse) any { return Rounded(sum(r, stat)) }}
}

// gaugeColumn sums a number over all nodes.
func gaugeColumn(name string, stat func(*adminv1.NodeRates) uint64, extra bool) output.Column[*adminv1.WatchRatesResponse] {
	return output.Column[*adminv1.WatchRatesResponse]{Name: name, Extra: extra,
		Get: func(r *adminv1.WatchRatesResponse) any { return sum(r, stat) }}
}

// rateColumns are what top prints where there is no screen: the stats of all nodes together.
var rateColumns = output.Columns[*adminv1.WatchRatesResponse]{
	{Name: "time", Get: func(r *adminv1.WatchRatesResponse) any { return moment(r.GetTime()) }},
	{Name: "nodes", Get: func(r *adminv1.WatchRatesResponse) any { return len(r.GetNodes()) }},
	rateColumn("publish_rate", (*adminv1.NodeRates).GetPublishRate, false),
	rateColumn("confirm_rate", (*adminv1.NodeRates).GetConfirmRate, false),
	rateColumn("deliver_rate", (*adminv1.NodeRates).GetDeliverRate, false),
	rateColumn("ack_rate", (*adminv1.NodeRates).GetAckRate, false),
	rateColumn("unroutable_rate", (*adminv1.NodeRates).GetUnroutableRate, true),
	rateColumn("receive_rate", (*adminv1.NodeRates).GetReceiveRate, true),
	rateColumn("send_rate", (*adminv1.NodeRates).GetSendRate, true),
	gaugeColumn("messages_ready", (*adminv1.NodeRates).GetMessagesReady, false),
	gaugeColumn("messages_unacknowledged", (*adminv1.NodeRates).GetMessagesUnacknowledged, false),
	gaugeColumn("connections", func(n *adminv1.NodeRates) uint64 { return n.GetObjects().GetConnections() }, false),
	gaugeColumn("memory_used", (*adminv1.NodeRates).GetMemoryUsedBytes, true),
	{Name: "unreachable_nodes", Get: func(r *adminv1.WatchRatesResponse) any { return r.GetUnreachableNodes() }, Extra: true},
}

var TopCommand = Verb{
	Use: "top", Short: "Watch rates, nodes and the fullest and busiest queues on a live screen",
	Columns: rateColumns.Names(),
	Long: "top draws a screen every second: q quits, s sorts the queues by another column. Without a terminal, or with --output, it prints\n" +
		"a line for each sample.",
	Example: "brokerctl top --count 1 --interval 100ms\nbrokerctl top --for 300ms --interval 100ms --output json",
	Flags: func(fs *pflag.FlagSet) {
		fs.Var(new(Duration), "interval", "time between samples, 100ms to 1h (default: 1s)")
		fs.Lookup("interval").DefValue = ""
		watchFlags(fs)
	},
	Run: runTop,
}

func (c *Call) interval() (time.Duration, error) {
	d, ok := c.Cmd.Flags().Lookup("interval").Value.(*Duration)
	if !ok || *d == 0 {
		return time.Second, nil
	}
	if interval := time.Duration(*d); interval >= 100*time.Millisecond && interval <= time.Hour {
		return interval, nil
	}
	return 0, Usagef("--interval %v is not within 100ms and 1h", time.Duration(*d))
}

func runTop(c *Call) error {
	interval, err := c.interval()
	if err != nil {
		return err
	}
	c.tellScope() // before the screen is drawn
	in, ok := c.Cmd.InOrStdin().(*os.File)
	out, _ := c.Out.(*os.File)
	if ok && Terminal(in) && Terminal(out) && !c.Changed("output") && !c.Changed("columns") && os.Getenv("TERM") != "dumb" {
		return c.topScreen(interval, in, out)
	}
	return Follow(c, rateColumns, c.Watches().WatchRates, &adminv1.WatchRatesRequest{Interval: durationpb.New(interval)}, nil)
}

// maxTopQueues bounds the queues that top looks at; beyond it says that it does not show all.
const maxTopQueues = 10000

// fullQueues returns the queues that hold messages, in the order of their names.
func (c *Call) fullQueues() (queues []*adminv1.Queue, all bool, _ error) {
	fetch := c.QueuePages(&adminv1.ListQueuesRequest{Vhost: c.ChosenVHost(), WithMessages: true})
	errEnough := errors.New("enough")
	_, err := fetch.Each(func(q *adminv1.Queue) error {
		queues = append(queues, q)
		if len(queues) >= maxTopQueues {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return queues, false, nil
	}
	return queues, true, err
}

// busyQueues is how many queues top adds for each rate. A busy queue may hold no messages.
const busyQueues = 100

// topQueues returns the queues that hold messages, and the busiest of the others.
func (c *Call) topQueues() (queues []*adminv1.Queue, all bool, err error) {
	if queues, all, err = c.fullQueues(); err != nil {
		return nil, false, err
	}
	for _, rate := range []string{"publish", "deliver_get"} {
		r, err := c.Queues().ListQueues(c.Ctx, &adminv1.ListQueuesRequest{Vhost: c.ChosenVHost(), PageSize: busyQueues,
			OrderBy: "message_stats." + rate + "_details.rate", Descending: true})
		if err != nil {
			return nil, false, err
		}
		for _, q := range r.GetQueues() {
			listed := func(other *adminv1.Queue) bool { return other.GetId() == q.GetId() }
			if q.GetRates().GetPublished()+deliverRate(q.GetRates()) > 0 && !slices.ContainsFunc(queues, listed) {
				queues = append(queues, q)
			}
		}
	}
	return queues, all, nil
}

// topScreen draws until q, an interrupt, --count or --for.
func (c *Call) topScreen(interval time.Duration, in, out *os.File) (err error) {
	ctx, cancel := c.watching()
	defer cancel()
	stream, err := c.Watches().WatchRates(ctx, &adminv1.WatchRatesRequest{Interval: durationpb.New(interval)})
	if err != nil {
		return err
	}
	raw, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return &client.Problem{Code: client.ExitIO, Err: err}
	}
	defer func() {
		_, _ = io.WriteString(out, "\x1b[?25h\x1b[?1049l") // cursor and the screen from before
		err = errors.Join(err, term.Restore(int(in.Fd()), raw))
	}()
	if _, err := io.WriteString(out, "\x1b[?1049h\x1b[?25l"); err != nil {
		return WriteProblem(err)
	}
	keys := make(chan byte)
	go readKeys(ctx, in, keys) // ends with the process: reading a terminal cannot be interrupted
	moments := make(chan topMoment)
	var reader sync.WaitGroup
	reader.Go(func() { c.topMoments(ctx, stream, moments) })
	defer reader.Wait()
	defer cancel()
	return c.drawTop(ctx, out, keys, moments)
}

// topMoment is what top shows at one moment, or why there is no more.
type topMoment struct {
	rates  *adminv1.WatchRatesResponse
	queues []*adminv1.Queue
	all    bool
	err    error
}

// topMoments sends moments until the stream ends.
func (c *Call) topMoments(ctx context.Context, stream adminv1.WatchService_WatchRatesClient, moments chan<- topMoment) {
	for {
		var m topMoment
		if m.rates, m.err = stream.Recv(); m.err == nil {
			m.queues, m.all, m.err = c.topQueues()
		}
		select {
		case moments <- m:
		case <-ctx.Done():
			return
		}
		if m.err != nil {
			return
		}
	}
}

func readKeys(ctx context.Context, in io.Reader, keys chan<- byte) {
	var b [1]byte
	for {
		if n, err := in.Read(b[:]); n == 0 || err != nil {
			return
		}
		select {
		case keys <- b[0]:
		case <-ctx.Done():
			return
		}
	}
}

// drawTop draws each moment, and at once after a key.
func (c *Call) drawTop(ctx context.Context, out *os.File, keys <-chan byte, moments <-chan topMoment) error {
	screen := topScreen{}
	most := c.Number("count")
	for drawn := uint64(0); most == 0 || drawn < most; {
		select {
		case <-ctx.Done():
			return nil
		case key := <-keys:
			switch key {
			case 'q', 'Q', 3, 4: // a raw terminal passes ^C and ^D as 3 and 4
				return nil
			case 's':
				screen.sort = (screen.sort + 1) % len(topSorts)
			}
		case m := <-moments:
			if m.err != nil {
				return streamEnd(c.Ctx, ctx, m.err)
			}
			screen.moment = m
			drawn++
		}
		width, height, err := term.GetSize(int(out.Fd()))
		if err != nil || width < 20 || height < 5 {
			width, height = 80, 24
		}
		if _, err := io.WriteString(out, screen.frame(width, height)); err != nil {
			return WriteProblem(err)
		}
	}
	return nil
}

// topSorts are the columns that the queues can be sorted by, the greatest first.
var topSorts = []struct {
	name  string
	value func(*adminv1.Queue) uint64
}{
	{"messages", queueMessages},
	{"ready", (*adminv1.Queue).GetMessagesReady},
	{"unacked", (*adminv1.Queue).GetMessagesUnacknowledged},
	{"memory", (*adminv1.Queue).GetMemoryBytes},
	{"publish", func(q *adminv1.Queue) uint64 { return uint64(1000 * q.GetRates().GetPublished()) }},
	{"deliver", func(q *adminv1.Queue) uint64 { return uint64(1000 * deliverRate(q.GetRates())) }},
}

// sortQueues sorts the fullest first, and equal ones by name.
func sortQueues(queues []*adminv1.Queue, by int) {
	value := topSorts[by].value
	slices.SortStableFunc(queues, func(a, b *adminv1.Queue) int { return cmp.Compare(value(b), value(a)) })
}

func topTitle(m topMoment, sorted string) string {
	return fmt.Sprintf("brokerd  %s  %d nodes  queues by %s  [s] sort [q] quit", moment(m.rates.GetTime()).Local().Format(time.TimeOnly),
		len(m.rates.GetNodes()), sorted)
}
