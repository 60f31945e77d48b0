package chaos

import (
	"time"

	"github.com/brokerd/brokerd/test/contract"
)

// effects says what each fault does to the cluster. A slow or narrow link can break.
var effects = map[FaultKind]contract.Effect{
	Kill: contract.Crash, KillAll: contract.Crash, Restart: contract.Stop, Pause: contract.Suspend,
	Wipe: contract.Crash | contract.Wipe, Damage: contract.Crash | contract.Wipe, DamageBehind: contract.Crash | contract.Wipe,
	Rollback: contract.Crash | contract.Wipe | contract.PowerCut,
	PowerCut: contract.Crash | contract.PowerCut, Blackout: contract.Crash | contract.PowerCut, Freeze: contract.Stall, DiskErrors: contract.Stall,
	LaggingCut: contract.Stall | contract.Crash | contract.PowerCut, LaggingBlackout: contract.Stall | contract.Crash | contract.PowerCut,
	Isolate: contract.Isolate, Strand: contract.Isolate, Cut: contract.Cut, Hang: contract.Cut, Slow: contract.Cut, Narrow: contract.Cut, Reroute: contract.Reset,
	Drain: contract.Drain, Move: contract.Move, Rebalance: contract.Move,
}

// incidents returns the faults of a history, the conversions of queues, and their deletions.
func incidents(ops []Op) (list []*contract.Incident) {
	deleted, doubtful, found := map[string]bool{}, map[string]bool{}, map[string]Outcome{}
	for i := range ops {
		switch op := &ops[i]; op.Kind {
		case FaultDone:
			list = append(list, incidentOf(op, ops))
		case ConvertQueue:
			c := &contract.Incident{Span: op.span(), Name: string(op.Kind), Effect: contract.Convert, Queue: op.Name}
			if list = append(list, c); op.Outcome != OK { // it may happen yet
				c.To += 2 * time.Second
			}
		case DeclareQueue:
			doubtful[op.Name] = doubtful[op.Name] || op.Traits.isTemporary()
		case DeleteQueue:
			deleted[op.Name] = deleted[op.Name] || op.Outcome == OK
			doubtful[op.Name] = doubtful[op.Name] || op.Outcome == Unknown
		case LookQueue:
			if op.Outcome == OK || op.Outcome == Absent {
				found[op.Name] = op.Outcome
			}
		}
	}
	for _, name := range sorted(doubtful) {
		if deleted[name] || doubtful[name] && found[name] == Absent {
			list = append(list, &contract.Incident{Span: contract.Span{To: contract.Never}, Name: string(DeleteQueue), Effect: contract.Absent, Queue: name})
		}
	}
	return list
}

func incidentOf(op *Op, ops []Op) *contract.Incident {
	f := op.Fault
	i := &contract.Incident{Span: op.span(), Name: string(f.Kind), Effect: effects[f.Kind], Struck: contract.Never}
	if f.Kind.sudden() {
		i.Struck = time.Duration(op.Struck)
	}
	if !f.Kind.killsAll() {
		i.Nodes = []string{nodeName(f.Node)}
	}
	if i.Effect&(contract.Cut|contract.Reset) != 0 {
		i.Nodes = append(i.Nodes, nodeName(f.Other))
	}
	if f.Kind.destroys() { // the node has no copy of anything before it serves clients again
		i.To, i.Struck = contract.Never, min(i.Struck, i.To)
		for k := range ops {
			if o := &ops[k]; o.Node == f.Node && o.Kind != FaultDone && o.Outcome == OK && o.Start > op.End {
				i.To = min(i.To, time.Duration(o.End))
			}
		}
	}
	return i
}
