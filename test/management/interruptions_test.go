package management

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// procedure is a command, and the clusters that it needs.
type procedure struct {
	at    *site // it gets the command
	other *site // of its pair, or nil
	// run makes the calls of brokerctl, and fails where that would.
	run func(context.Context, grpc.ClientConnInterface) error
	// result returns what the command has left, one fact a line.
	result func() []string
	// excuse is the reason with which a repetition may fail after the kill of a node. It may then have
	// left messages twice, but none is missing.
	excuse string
	// advice is the text with which a repetition may ask the operator to act, once. follow does so.
	advice string
	follow func()
}

var procedures = map[string]func(*testing.T) *procedure{
	"backup create":            creating,
	"backup restore":           restoring(backup.RestoreOptions{}),
	"backup restore --vhost":   restoring(backup.RestoreOptions{VHost: "/", As: "copy"}),
	"backup restore --queue":   restoringQueue("classic", false),
	"restore of a stream":      restoringStream,
	"restore of a lost queue":  restoringQueue("quorum", true),
	"undo restore":             undoing("classic", undoRestore),
	"undo restore of a stream": undoing("stream", undoRestore),
	"undo erase":               undoing("classic", undoErase),
	"standby follow":           beginningToFollow,
	"standby switchover":       changingRoles(switchOver),
	"standby promote":          changingRoles(promote),
	"standby detach":           detaching,
	"standby rescue":           rescuing,
	"standby hand-back":        handingBack,
}

// mishap is a way to interrupt a command.
type mishap string

const (
	ctrlC       mishap = "Ctrl-C"
	killClient  mishap = "a kill of brokerctl"
	killNode    mishap = "a kill of its node"
	killPartner mishap = "a kill of the other cluster's node"
)

// TestInterruptedCommandsCanBeRepeated interrupts each command at random moments. Its repetition has the
// result of an undisturbed run, or fails with the reason.
func TestInterruptedCommandsCanBeRepeated(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, prepare := range procedures {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rng := testwait.Rand(t)
			for range len(name) { // each command gets other moments from the same seed
				rng.Uint64()
			}
			var want []string
			var lasts time.Duration
			mishaps := []mishap{ctrlC, killClient, killNode}
			testcluster.Run(t, func(t *testing.T) {
				p := prepare(t)
				p.slowDown()
				began := time.Now()
				p.at.must(p.run(t.Context(), &terminal{conn: p.at.admin}))
				lasts = time.Since(began)
				p.repeat(t, "")
				want = p.result()
				if p.other != nil {
					mishaps = append(mishaps, killPartner)
				}
			})
			for range testwait.Rounds(4) {
				for _, m := range mishaps {
					at := time.Duration(rng.Int64N(int64(lasts)))
					t.Run(fmt.Sprintf("%s after %v of %v", m, at, lasts), func(t *testing.T) {
						testcluster.Run(t, func(t *testing.T) { prepare(t).try(t, m, at, want) })
					})
				}
			}
		})
	}
}

// slowDown lets each step take fake time, so that a moment can fall between any two.
func (p *procedure) slowDown() {
	p.at.Nodes[0].SlowDisk(5 * time.Millisecond)
	if p.other != nil {
		p.other.Nodes[0].SlowDisk(5 * time.Millisecond)
		between(p.at, p.other, func(link *testnet.Proxy) { link.Delay(20 * time.Millisecond) })
	}
}

func (p *procedure) try(t *testing.T, m mishap, at time.Duration, want []string) {
	p.slowDown()
	conn := &terminal{conn: p.at.admin}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- p.run(ctx, conn) }()
	time.Sleep(at)
	excuse := ""
	switch m {
	case killNode, killPartner:
		victim := map[mishap]*site{killNode: p.at, killPartner: p.other}[m]
		victim.Nodes[0].Kill()
		victim.must(victim.Nodes[0].Start())
		excuse = p.excuse
	default:
		conn.killed.Store(m == killClient)
		cancel()
	}
	first := <-ended
	t.Logf("the first run: %v", first)
	time.Sleep(time.Second / 10) // brokerctl starts again, and finds the node
	excused := p.repeat(t, excuse) || (excuse != "" && first != nil && strings.Contains(first.Error(), excuse))
	got := p.result()
	if excused {
		got = slices.Compact(slices.Sorted(slices.Values(got)))
		want = slices.Sorted(slices.Values(want))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// repeat runs the command again, and reports whether that has failed with the excuse. The run after that
// must succeed.
func (p *procedure) repeat(t *testing.T, excuse string) (excused bool) {
	t.Helper()
	advice := p.advice
	for began := time.Now(); ; time.Sleep(time.Second) { // an operator tries again after a passing failure
		err := p.run(t.Context(), &terminal{conn: p.at.admin})
		switch code := status.Code(err); {
		case err == nil:
			return excused
		case excuse != "" && !excused && strings.Contains(err.Error(), excuse):
			excused = true
		case advice != "" && strings.Contains(err.Error(), advice):
			advice = ""
			p.follow()
		case time.Since(began) > time.Minute || (code != codes.Unavailable && code != codes.Aborted):
			t.Fatalf("the repetition: %v", err)
		}
		t.Logf("a repetition: %v", err)
	}
}

// terminal is the connection of a brokerctl. Once that is killed, it has no further effect.
type terminal struct {
	conn   grpc.ClientConnInterface
	killed atomic.Bool
}

var errKilled = errors.New("killed")

// step takes a moment.
func (c *terminal) step() error {
	time.Sleep(2 * time.Millisecond)
	if c.killed.Load() {
		return errKilled
	}
	return nil
}

func (c *terminal) Invoke(ctx context.Context, method string, in, out any, o ...grpc.CallOption) error {
	if err := c.step(); err != nil {
		return err
	}
	return cmp.Or(c.conn.Invoke(ctx, method, in, out, o...), c.step())
}

func (c *terminal) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, o ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := c.step(); err != nil {
		return nil, err
	}
	s, err := c.conn.NewStream(ctx, d, method, o...)
	return terminalStream{s, c}, err
}

type terminalStream struct {
	grpc.ClientStream
	c *terminal
}

func (s terminalStream) SendMsg(m any) error {
	if err := s.c.step(); err != nil {
		return err
	}
	return s.ClientStream.SendMsg(m)
}

func (s terminalStream) RecvMsg(m any) error { return cmp.Or(s.ClientStream.RecvMsg(m), s.c.step()) }

// terminalFolder is a folder in which a killed brokerctl finishes and removes nothing.
type terminalFolder struct {
	backup.Folder
	c *terminal
}

func (f terminalFolder) Seal(name string, data []byte) error {
	if err := f.c.step(); err != nil {
		return err
	}
	return cmp.Or(f.Folder.Seal(name, data), f.c.step())
}

func (f terminalFolder) Remove(first string) error {
	if err := f.c.step(); err != nil {
		return err
	}
	return f.Folder.Remove(first)
}

// stock gives each of some types a bound queue of that name, with messages for several parts of a restore.
func (s *site) stock(label string, kinds ...string) {
	for _, kind := range kinds {
		s.declare(kind, kind, nil)
		s.must(s.channel().QueueBind(kind, kind, "amq.direct", false, nil))
		for i := range 12 {
			s.put(kind, fmt.Sprint(label, i, " ", noise(i, 60<<10)))
		}
	}
}

// inventory returns the definitions of a cluster, and the messages of its queues in their order.
func (s *site) inventory() (facts []string) {
	settle()
	facts = append(facts, strings.ReplaceAll(s.export(), "\n", ""))
	for q := range s.state().Queues() {
		if q.Hidden() {
			continue
		}
		if q.VHost != "/" { // guest has no permission there
			facts = append(facts, fmt.Sprint(q.VHost, q.Name, " ", s.counts(q).Held()))
			continue
		}
		var bodies []string
		if q.IsStream() {
			bodies = s.read(q.Name)
		} else {
			bodies = s.take(q.Name, 0, "")
		}
		for _, body := range bodies {
			label, _, _ := strings.Cut(body, " ")
			if q.IsStream() {
				_, label, _ = strings.Cut(label, "=") // a promotion skips offsets
			}
			facts = append(facts, q.Name+" "+label)
		}
	}
	facts[0] = secrets.ReplaceAllString(facts[0], "")
	return facts
}

// secrets are what differs between the definitions of two runs.
var secrets = regexp.MustCompile(`"password_hash": ?"[^"]*"`)

func creating(t *testing.T) *procedure {
	s, dir := startSite(t, 1), filepath.Join(testdir.New(t), "backup")
	s.stock("m", allTypes...)
	return &procedure{at: s,
		run: func(ctx context.Context, conn grpc.ClientConnInterface) error {
			info, err := backup.CreateIn(ctx, conn, terminalFolder{backup.Dir(dir), conn.(*terminal)}, backup.CreateOptions{})
			if err != nil && strings.Contains(err.Error(), "it has a finished backup") {
				return nil // that is the reason, and result restores the backup
			}
			return cmp.Or(err, check.Err(info.Check))
		},
		result: func() []string {
			saved, err := backup.Open(dir)
			s.must(err)
			s.must(saved.Verify(s.ctx, func(int, int) {}))
			spare := startSite(t, 1)
			spare.must(spare.tryRestore(saved))
			return spare.inventory()
		}}
}

func restoring(o backup.RestoreOptions) func(*testing.T) *procedure {
	return func(t *testing.T) *procedure {
		lost, s := startSource(t, 1), startSite(t, 1)
		lost.stock("m", allTypes...)
		saved := lost.backUp(backup.CreateOptions{})
		lost.Nodes[0].Kill()
		return &procedure{at: s, result: s.inventory, run: func(ctx context.Context, conn grpc.ClientConnInterface) error {
			return errorOf(saved.Restore(ctx, conn, o))
		}}
	}
}

func restoringQueue(kind string, deleted bool) func(*testing.T) *procedure {
	return func(t *testing.T) *procedure {
		s := startSite(t, 1)
		s.stock("m", kind)
		if kind == "stream" { // which is restored in larger parts
			s.stock("n", kind)
		}
		saved := s.backUp(backup.CreateOptions{})
		if deleted {
			s.ok(s.channel().QueueDelete(kind, false, false, false))
		} else {
			s.take(kind, 0, "")
			s.put(kind, "newer")
		}
		return &procedure{at: s, result: s.inventory, excuse: "an earlier run was cut off",
			run: func(ctx context.Context, conn grpc.ClientConnInterface) error {
				return errorOf(saved.RestoreQueue(ctx, conn, kind, backup.RestoreOptions{VHost: "/"}))
			}}
	}
}

// restoringStream may leave a part of the stream. Its next offsets may be a publisher's by then, so a
// repetition does not continue it.
func restoringStream(t *testing.T) *procedure {
	p := restoringQueue("stream", true)(t)
	p.advice, p.follow = "delete it and restore again", func() { p.at.ok(p.at.channel().QueueDelete("stream", false, false, false)) }
	return p
}

func undoRestore(ctx context.Context, conn grpc.ClientConnInterface, name string) error {
	answers, err := adminv1.NewUndoServiceClient(conn).RestoreKept(ctx, &adminv1.RestoreKeptRequest{Vhost: "/", Name: name})
	if err != nil {
		return err
	}
	var last *adminv1.RestoreKeptResponse
	err = paging.Each(answers.Recv, func(r *adminv1.RestoreKeptResponse) error {
		last = r
		return nil
	})
	return cmp.Or(err, check.Err(last.GetCheck()))
}

func undoErase(ctx context.Context, conn grpc.ClientConnInterface, name string) error {
	return errorOf(adminv1.NewUndoServiceClient(conn).EraseKept(ctx, &adminv1.EraseKeptRequest{Vhost: "/", Name: name}))
}

func undoing(kind string, command func(context.Context, grpc.ClientConnInterface, string) error) func(*testing.T) *procedure {
	return func(t *testing.T) *procedure {
		s := startSite(t, 1)
		s.define(`{"policies": [{"vhost": "/", "name": "undo", "pattern": ".", "definition": {"undo": "1D"}}]}`)
		s.stock("m", kind)
		s.ok(s.channel().QueueDelete(kind, false, false, false))
		time.Sleep(5 * time.Second) // undo stores the queue
		return &procedure{at: s, excuse: "an earlier restore was cut off",
			run:    func(ctx context.Context, conn grpc.ClientConnInterface) error { return command(ctx, conn, kind) },
			result: func() []string { return append(s.inventory(), fmt.Sprint("kept: ", s.undoable("/"))) }}
	}
}

func switchOver(ctx context.Context, conn grpc.ClientConnInterface) error {
	r, err := adminv1.NewStandbyServiceClient(conn).SwitchOver(ctx, &adminv1.SwitchOverRequest{})
	return cmp.Or(err, check.Err(r.GetCheck()))
}

func promote(ctx context.Context, conn grpc.ClientConnInterface) error {
	r, err := adminv1.NewStandbyServiceClient(conn).PromoteStandby(ctx, &adminv1.PromoteStandbyRequest{Force: true})
	return cmp.Or(err, check.Err(r.GetCheck()))
}

func rescue(ctx context.Context, conn grpc.ClientConnInterface) error {
	r, err := adminv1.NewStandbyServiceClient(conn).RescueMessages(ctx, &adminv1.RescueMessagesRequest{})
	return cmp.Or(err, check.Err(r.GetCheck()))
}

// stockedPair returns a primary with messages, and its standby.
func stockedPair(t *testing.T) (a, b *site) {
	a, b = startSource(t, 1), startSite(t, 1)
	a.stock("m", allTypes...)
	b.follow(a)
	return a, b
}

func beginningToFollow(t *testing.T) *procedure {
	a, b := startSource(t, 1), startSite(t, 1)
	a.stock("m", allTypes...)
	return &procedure{at: b, other: a,
		run: func(ctx context.Context, conn grpc.ClientConnInterface) error {
			r, err := adminv1.NewStandbyServiceClient(conn).FollowPrimary(ctx, &adminv1.FollowPrimaryRequest{Url: a.url(), OwnAddresses: b.addresses()})
			return cmp.Or(err, check.Err(r.GetCheck()))
		},
		result: func() []string {
			b.takeOver(a)
			return b.inventory()
		}}
}

func changingRoles(command func(context.Context, grpc.ClientConnInterface) error) func(*testing.T) *procedure {
	return func(t *testing.T) *procedure {
		a, b := stockedPair(t)
		return &procedure{at: b, other: a, run: command, result: func() []string {
			a.await("the end of its service", func(st *adminv1.Standby) bool { return st.GetRole() == following || st.GetRole() == superseded })
			return append(b.inventory(), a.status().GetRole().String(), b.status().GetRole().String())
		}}
	}
}

func detaching(t *testing.T) *procedure {
	a, b := startPair(t)
	return &procedure{at: a, other: b,
		run: func(ctx context.Context, conn grpc.ClientConnInterface) error {
			return errorOf(adminv1.NewStandbyServiceClient(conn).DetachStandby(ctx, &adminv1.DetachStandbyRequest{}))
		},
		result: func() []string { return append(a.inventory(), a.status().GetRole().String()) }}
}

func rescuing(t *testing.T) *procedure {
	a, b := stockedPair(t)
	between(a, b, (*testnet.Proxy).Cut)
	a.stock("late", allTypes...)
	b.promote()
	between(a, b, (*testnet.Proxy).Mend)
	a.awaitRole(superseded)
	return &procedure{at: a, other: b, run: rescue, result: b.inventory, excuse: "an earlier run was cut off"}
}

func handingBack(t *testing.T) *procedure {
	a, b := stockedPair(t)
	a.must(a.Nodes[0].Stop())
	a.must(os.RemoveAll(filepath.Join(a.Nodes[0].Config.DataDir, "messages")))
	a.restart()
	b.awaitKept(12)
	return &procedure{at: b, other: a, result: a.inventory, excuse: "an earlier run was cut off",
		run: func(ctx context.Context, conn grpc.ClientConnInterface) error {
			r, err := adminv1.NewStandbyServiceClient(conn).HandBack(ctx, &adminv1.HandBackRequest{})
			return cmp.Or(err, check.Err(r.GetCheck()))
		}}
}
