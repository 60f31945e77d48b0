package chaos

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// FaultKind is a way to disturb the cluster.
type FaultKind string

// Kinds of faults.
const (
	Kill    FaultKind = "kill"     // SIGKILL, and started again after a while
	KillAll FaultKind = "kill-all" // all nodes at once
	Wipe    FaultKind = "wipe"     // SIGKILL; the node has lost its disk, is removed, and joins again as a new one
	Restart FaultKind = "restart"  // SIGTERM, and started again after a while
	Pause   FaultKind = "pause"    // SIGSTOP, and SIGCONT after a while
	Isolate FaultKind = "isolate"  // all links of a node are cut: connections end, new ones are refused
	Strand  FaultKind = "strand"   // all links of a node hang: what is sent is lost, and neither end is told
	Cut     FaultKind = "cut"      // the link between two nodes is cut
	Hang    FaultKind = "hang"     // the link between two nodes hangs
	Slow    FaultKind = "slow"     // the link between two nodes has a delay
	Narrow  FaultKind = "narrow"   // the link between two nodes carries little

	// Reroute is in no plan. A node has gone back from a relay to the direct link, some seconds
	// after a fault of that, which closes its connections to the other node.
	Reroute FaultKind = "reroute"

	// Damage is SIGKILL, and files of the node are truncated, zeroed or have a bit flipped.
	Damage FaultKind = "damage"
	// DamageBehind is Damage after another node has been down for a while. All nodes are killed
	// then, and the only one that has everything comes back last.
	DamageBehind FaultKind = "damage-behind"

	// Rollback is a snapshot of the node's data. After a while the node is killed and starts from that.
	// No other fault holds meanwhile: the cluster cannot know what only that node and an absent one had.
	Rollback FaultKind = "rollback"

	// These need real file systems.
	PowerCut   FaultKind = "power-cut"   // the disk keeps what was synced, and a random part of the rest
	Blackout   FaultKind = "blackout"    // a power cut of all nodes at once
	Freeze     FaultKind = "freeze"      // writes to the node's disk hang
	DiskErrors FaultKind = "disk-errors" // writes to the node's disk fail

	// Before these, the syncs of a node that leads a quorum queue hang for up to a few seconds.
	LaggingCut      FaultKind = "lagging-power-cut" // PowerCut of that node
	LaggingBlackout FaultKind = "lagging-blackout"

	// What an operator does while all that goes on.
	Move      FaultKind = "move"      // queues move to other nodes, quorum queues to other groups, one after the other
	Drain     FaultKind = "drain"     // a node is drained, and resumed after a while
	Rebalance FaultKind = "rebalance" // the queues are spread over the nodes
	Convert   FaultKind = "convert"   // classic queues become quorum queues, and classic ones again
)

// DataFaults returns the kinds that destroy data. They are for rounds with quorum queues alone,
// because classic queues have one copy.
func DataFaults() []FaultKind { return []FaultKind{Wipe, Damage, DamageBehind, Rollback} }

// DiskFaults returns the kinds for rounds with [Options.Disks].
func DiskFaults() []FaultKind { return []FaultKind{PowerCut, Blackout, Freeze, DiskErrors} }

// LagFaults returns more kinds for rounds with [Options.Disks]. A round has them only on request.
func LagFaults() []FaultKind { return []FaultKind{LaggingCut, LaggingBlackout} }

func (k FaultKind) lags() bool { return slices.Contains(LagFaults(), k) }

func (k FaultKind) destroys() bool { return slices.Contains(DataFaults(), k) }

func (k FaultKind) killsAll() bool {
	return k == KillAll || k == DamageBehind || k == Blackout || k == LaggingBlackout
}

// AllFaults returns all kinds but DataFaults, DiskFaults and LagFaults.
func AllFaults() []FaultKind {
	return []FaultKind{Kill, KillAll, Restart, Pause, Isolate, Strand, Cut, Hang, Slow, Narrow, Move, Drain, Rebalance, Convert}
}

// track is what a fault is about. Faults of one track follow each other, those of different ones
// may hold at a time.
type track int

const (
	processes track = iota
	links
	upkeep
)

func (k FaultKind) track() track {
	switch k {
	case Isolate, Strand, Cut, Hang, Slow, Narrow, Reroute:
		return links
	case Move, Drain, Rebalance, Convert:
		return upkeep
	}
	return processes
}

// sudden says whether links are lost when the fault begins, and not any more while it holds.
func (k FaultKind) sudden() bool {
	switch k {
	case Kill, KillAll, PowerCut, Blackout, LaggingCut, LaggingBlackout, Wipe, Damage, Isolate, Cut, Reroute:
		return true
	}
	return false
}

// Fault is one disturbance.
type Fault struct {
	Kind  FaultKind     `json:"kind"`
	Node  int           `json:"node"`
	Other int           `json:"other"` // the far end for Cut, Hang, Slow and Narrow; the node that is behind
	At    time.Duration `json:"at"`    // since the round began
	For   time.Duration `json:"for"`
	Delay time.Duration `json:"delay,omitempty"` // of Slow, in each direction
	Rate  int           `json:"rate,omitempty"`  // of Narrow: KB/s in each direction
	Files string        `json:"files,omitempty"` // of Damage and DamageBehind: a folder of the data directory
	Queue string        `json:"queue,omitempty"` // of LagFaults, once they begin: a queue that Node leads
}

func (f Fault) String() string {
	what := fmt.Sprintf("%-8s node %d", f.Kind, f.Node)
	switch f.Kind {
	case KillAll, Blackout, Move, Rebalance, Convert:
		what = fmt.Sprintf("%-8s", f.Kind)
	case Cut, Hang:
		what += fmt.Sprintf(" - node %d", f.Other)
	case Damage:
		what += " in " + f.Files
	case DamageBehind:
		what += fmt.Sprintf(" in %s, node %d is behind", f.Files, f.Other)
	case Slow:
		what += fmt.Sprintf(" - node %d by %s", f.Other, f.Delay)
	case Narrow:
		what += fmt.Sprintf(" - node %d to %d KB/s", f.Other, f.Rate)
	}
	return fmt.Sprintf("%7.2fs  %s for %s", f.At.Seconds(), what, f.For)
}

// disturbed returns the nodes that may know less than the others on account of the fault.
func (f Fault) disturbed(nodes int) []int {
	switch f.Kind {
	case Isolate, Strand:
		all := make([]int, nodes)
		for i := range all {
			all[i] = i
		}
		return all
	case Cut, Hang, Slow, Narrow, Reroute:
		return []int{f.Node, f.Other}
	case Pause, Freeze, DiskErrors:
		return []int{f.Node}
	}
	return nil
}

// Plan is the schedule of a round.
type Plan struct {
	Seed   uint64
	Faults []Fault // by the time of their beginning
}

// Margins of a plan: faults begin when the clients are at work, and end so that they are seen to
// recover.
const (
	planLead = time.Second
	planTail = time.Second
)

// NewPlan makes the schedule for a round of that length with nodes numbered from 0. It depends on
// the arguments alone. Each kind comes once before any comes twice. At most three faults hold at a
// time: one of links, one of processes, and one thing that an operator does.
func NewPlan(seed uint64, nodes int, length time.Duration, kinds []FaultKind) Plan {
	var faults, tasks []FaultKind
	for _, k := range kinds {
		if k.track() == upkeep {
			tasks = append(tasks, k)
		} else {
			faults = append(faults, k)
		}
	}
	p := Plan{Seed: seed, Faults: append(planFaults(seed, nodes, length, faults), planUpkeep(seed, nodes, length, tasks)...)}
	slices.SortStableFunc(p.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return p
}

// source makes the random choices of a schedule.
type source struct{ *rand.Rand }

func newSource(seed uint64, stream uint64) source { return source{rand.New(rand.NewPCG(seed, stream))} }

func (s source) between(low, high time.Duration) time.Duration {
	return (low + time.Duration(s.Int64N(int64(high-low)))).Round(10 * time.Millisecond)
}

// planUpkeep schedules what the operator does: one thing after the other, with short breaks.
func planUpkeep(seed uint64, nodes int, length time.Duration, kinds []FaultKind) (list []Fault) {
	if len(kinds) == 0 {
		return nil
	}
	rng := newSource(seed, 'u')
	var deck []FaultKind
	for at := planLead + rng.between(0, 2*time.Second); ; {
		if len(deck) == 0 {
			deck = slices.Clone(kinds)
			rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		f := Fault{Kind: deck[0], Node: rng.IntN(nodes), At: at, For: rng.between(time.Second, 5*time.Second)}
		deck = deck[1:]
		if f.Kind == Move {
			f.For *= 3 // most of the time
		}
		f.Other = (f.Node + 1) % nodes
		f.For = min(f.For, length-planTail-f.At)
		if f.For < 500*time.Millisecond {
			return list
		}
		list = append(list, f)
		at += f.For + rng.between(200*time.Millisecond, 2*time.Second)
	}
}

// planFaults schedules the faults of links and processes.
func planFaults(seed uint64, nodes int, length time.Duration, kinds []FaultKind) (list []Fault) {
	rng := newSource(seed, 'p')
	between := rng.between
	var deck []FaultKind
	var over time.Duration                     // when the faults so far end
	free := planLead + between(0, time.Second) // when the next one begins
	var last Fault
	alone := false // last overlaps no other
	for len(kinds) > 0 {
		if len(deck) == 0 {
			deck = slices.Clone(kinds)
			rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		f := Fault{Kind: deck[0], Node: rng.IntN(nodes), At: free}
		deck = deck[1:]
		f.Other = (f.Node + 1 + rng.IntN(nodes-1)) % nodes
		switch f.Kind {
		case Kill, KillAll, Wipe, Restart:
			f.For = between(200*time.Millisecond, 5*time.Second)
		case Damage, DamageBehind:
			f.For, f.Files = between(time.Second, 5*time.Second), []string{"replicas", "replicas", "messages", "metadata"}[rng.IntN(4)]
		case PowerCut, Blackout, LaggingCut, LaggingBlackout:
			f.For = between(500*time.Millisecond, 2*time.Second)
		case Freeze, DiskErrors:
			f.For = between(time.Second, 20*time.Second)
		case Pause:
			f.For = between(500*time.Millisecond, 8*time.Second)
		case Slow:
			f.For, f.Delay = between(2*time.Second, 6*time.Second), between(20*time.Millisecond, 300*time.Millisecond)
		case Narrow:
			f.For, f.Rate = between(2*time.Second, 6*time.Second), 20+rng.IntN(400)
		default:
			f.For = between(500*time.Millisecond, 9*time.Second)
		}
		overlap := rng.IntN(3) == 0 && f.Kind != Rollback && last.Kind != Rollback
		if overlap && alone && last.Kind.track() != f.Kind.track() {
			f.At = last.At + between(100*time.Millisecond, last.For)
			alone = false
		} else {
			alone = true
		}
		if f.At+f.For > length-planTail {
			f.For = length - planTail - f.At
			if f.For < 500*time.Millisecond {
				return list
			}
		}
		list = append(list, f)
		over = max(over, f.At+f.For)
		free = over + between(500*time.Millisecond, 5*time.Second)
		last = f
	}
	return list
}

// String lists the schedule.
func (p Plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d, %d faults\n", p.Seed, len(p.Faults))
	for _, f := range p.Faults {
		fmt.Fprintln(&b, f)
	}
	return b.String()
}
