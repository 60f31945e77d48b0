package membership

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// clockPoll is the interval between polls while clocks disagree, and how long one waits for answers.
	clockPoll = time.Second
	// calmClockPolls is how many of those intervals pass between polls otherwise.
	calmClockPolls = 5
	// tieTime is how long a starting node waits for a further voter if the system clocks are tied.
	tieTime = 5 * time.Second
)

// timekeeper shows this node's Clock the clocks of the metadata's voters. Package clock has the
// rules. The voters are few, and a node cannot start without a majority of them anyway.
type timekeeper struct {
	cluster *Cluster
	skewed  bool // the log says that the system clock is wrong
}

// Clock returns the time by which this node stamps and expires messages. Open sets it.
func (c *Cluster) Clock() *clock.Clock { return c.clock }

// begin waits until the node knows the time.
func (k *timekeeper) begin(ctx context.Context) error {
	c := k.cluster
	var lastWrite time.Time
	if c.history != nil {
		lastWrite = time.Unix(c.history.stamps.found.Written, 0)
	}
	began, logged := time.Now(), time.Now()
	backoff := tasks.Backoff{Last: clockPoll}
	for {
		waited := time.Since(began)
		timeout := clockPoll + min(waited, tieTime) // a slow link must not prevent the start
		p := k.poll(ctx, timeout)
		if c.clock.Begin(p, waited >= tieTime, lastWrite) {
			return nil
		}
		if time.Since(logged) >= logInterval {
			logged = time.Now()
			c.log.Warn("waiting for a majority of the cluster to tell the time", "voters", p.Voters, "answers", len(p.Readings))
		}
		if !backoff.Wait(ctx) {
			return fmt.Errorf("cluster: asking the other nodes for the time: %w", context.Cause(ctx))
		}
	}
}

// run keeps the time until the node stops.
func (k *timekeeper) run() {
	c := k.cluster
	tick := clock.NewTicker(clockPoll)
	defer tick.Stop()
	for n := 0; tasks.Await(tick.C(), c.tasks.Leaving()); n++ {
		if n%calmClockPolls == 0 || c.clock.Disputed() {
			if step := c.clock.Review(k.poll(c.tasks.Staying(), clockPoll)); step != 0 {
				c.log.Warn("this node has set its time to that of most system clocks", "step", step.Round(time.Millisecond))
			}
		}
		k.logSkew()
	}
}

func (k *timekeeper) logSkew() {
	c := k.cluster
	skew := c.clock.Skew()
	skewed := skew.Abs() > clock.Tolerance
	switch {
	case skewed && !k.skewed:
		c.log.Warn("the system clock differs from the cluster's time, by which messages expire", "ahead", skew.Round(time.Millisecond))
	case k.skewed && !skewed:
		c.log.Info("the system clock shows the cluster's time again")
	}
	k.skewed = skewed
}

// poll asks the voters. Until all nodes can answer, each goes by its own system clock.
func (k *timekeeper) poll(ctx context.Context, timeout time.Duration) clock.Poll {
	c := k.cluster
	if c.network == nil || !c.meta.State().Knows(meta.FeatureClocks) {
		return clock.Poll{Voters: 1, Votes: true, Unasked: c.network != nil}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	voters := c.meta.Voters()
	p := clock.Poll{Voters: len(voters)}
	var mu sync.Mutex // guards p.Readings
	var asked sync.WaitGroup
	for _, node := range voters {
		if node == c.opts.NodeID {
			p.Votes = true
			continue
		}
		asked.Go(func() {
			if r, err := k.ask(ctx, node); err == nil { // else it abstains
				mu.Lock()
				defer mu.Unlock()
				p.Readings = append(p.Readings, r)
			}
		})
	}
	asked.Wait()
	return p
}

func (k *timekeeper) ask(ctx context.Context, node string) (clock.Reading, error) {
	conn, err := k.cluster.network.Conn(node)
	if err != nil {
		return clock.Reading{}, err
	}
	asked := time.Now()
	m, err := peerv1.NewMembershipServiceClient(conn).Clock(ctx, &peerv1.ClockRequest{})
	if err != nil {
		return clock.Reading{}, err
	}
	r := clock.Report{System: time.Unix(0, m.GetSystem()), Used: time.Unix(0, m.GetUsed()), Begun: m.GetBegun()}
	for _, s := range m.GetSkips() {
		r.Skips = append(r.Skips, clock.Skip{From: s.GetFrom(), To: s.GetTo()})
	}
	return clock.Reading{Report: r, Asked: asked, Answered: time.Now()}, nil
}

// Clock implements peerv1.MembershipServiceServer. It also answers while the node starts.
func (m *membershipService) Clock(context.Context, *peerv1.ClockRequest) (*peerv1.ClockResponse, error) {
	r := m.cluster.clock.Report()
	out := &peerv1.ClockResponse{System: r.System.UnixNano(), Used: r.Used.UnixNano(), Begun: r.Begun}
	for _, s := range r.Skips {
		out.Skips = append(out.Skips, &peerv1.ClockSkip{From: s.From, To: s.To})
	}
	return out, nil
}
