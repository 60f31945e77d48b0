package simulation

import (
	"slices"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// Faults and operations.
const (
	kill      part = "kill"
	killAll   part = "kill-all"
	powerCut  part = "power-cut"
	blackout  part = "blackout"
	restart   part = "restart"
	damage    part = "damage" // a node loses the end of its journal while another is behind
	slowDisk  part = "slow-disk"
	hungDisk  part = "hung-disk"
	isolate   part = "isolate"
	cutLink   part = "cut-link"
	slowLink  part = "slow-link"
	resetLink part = "reset-link"
	clockJump part = "clock-jump"

	lull         part = "lull" // the publishers pause until streams drop their Raft log
	move         part = "move"
	convert      part = "convert"
	drain        part = "drain"
	join         part = "join"
	leave        part = "leave"
	policyChange part = "policy-change"
	backUp       part = "backup-and-restore"
)

var (
	nodeFaults = parts{kill, killAll, powerCut, blackout, restart, damage, slowDisk, hungDisk, rejoin, laggingPowerCut, laggingBlackout}
	linkFaults = parts{isolate, cutLink, slowLink, resetLink}
	operations = parts{move, convert, drain, join, leave, policyChange, backUp, lull}
	// The events of a track follow each other, and overlap with those of other tracks.
	tracks = []parts{operations, nodeFaults, slices.Concat(linkFaults, parts{clockJump})}

	eventParts = slices.Concat(slices.Concat(tracks...), placements, shortages, passingFaults, sicknesses, secondProcesses, workloadParts, parts{pauseQueues, shortLogs})
)

// effects says what each event does to the cluster, and so what it excuses. The others excuse nothing.
var effects = map[part]contract.Effect{
	kill: contract.Crash, killAll: contract.Crash, damage: contract.PowerCut,
	powerCut: contract.Crash | contract.PowerCut, blackout: contract.Crash | contract.PowerCut,
	laggingPowerCut: contract.Crash | contract.PowerCut, laggingBlackout: contract.Crash | contract.PowerCut,
	restart: contract.Stop, leave: contract.Stop | contract.Drain, join: contract.Slow | contract.Join, drain: contract.Drain,
	slowDisk: contract.Slow | contract.Sicken, slowLink: contract.Slow, hungDisk: contract.Stall,
	sickDisk: contract.Slow | contract.Sicken, sickNetwork: contract.Slow | contract.Sicken,
	isolate: contract.Isolate, cutLink: contract.Cut, resetLink: contract.Reset,
	move: contract.Move, zones: contract.Move, autoBalance: contract.Move, rebalance: contract.Move,
	convert: contract.Convert, policyChange: contract.Reconfigure, clockJump: contract.ClockJump,
	memoryAlarm: contract.Alarm, diskAlarm: contract.Alarm, fullDisk: contract.Alarm | contract.Stall,
	switchover: contract.Drain | contract.Move | contract.Switch, promotion: contract.Crash | contract.Move | contract.Switch,
	rejoin:     contract.Stop | contract.PowerCut | contract.Refill,
	readErrors: contract.Stall | contract.Passing, diskStall: contract.Stall | contract.Passing,
	networkStall: contract.Isolate | contract.Passing, largeLoss: contract.Isolate | contract.Passing,
	wrongClock: contract.WrongClock,
}

// incident returns the record of an event that strikes the given nodes, or else all.
func incident(p part, nodes ...*testcluster.Node) contract.Incident {
	i := contract.Incident{Name: string(p), Effect: effects[p]}
	if i.Effect&(contract.Crash|contract.Reset) == 0 {
		i.Struck = contract.Never
	}
	for _, n := range nodes {
		i.Nodes = append(i.Nodes, n.Name)
	}
	return i
}

// during reports whether an event of the given kinds may be felt during s. The caller holds the lock.
func (w *world) during(s contract.Span, kinds ...part) bool {
	return slices.ContainsFunc(w.Incidents, func(i *contract.Incident) bool { return parts(kinds).has(part(i.Name)) && s.Overlaps(i.Felt()) })
}
