package chaos

import "fmt"

// isTemporary says whether a queue goes by itself.
func (t *Traits) isTemporary() bool { return t != nil && (t.Transient || t.Exclusive) }

// runsEnded returns the nodes whose run ends by the fault for certain, and those whose run the
// others may end since they cannot reach them.
func (f *Fault) runsEnded(nodes int) (certain, possible []int) {
	switch f.Kind {
	case Kill, PowerCut, LaggingCut, Wipe, Damage, Rollback, Restart:
		certain = []int{f.Node}
	case KillAll, Blackout, LaggingBlackout, DamageBehind:
		for i := range nodes {
			certain = append(certain, i)
		}
	case Slow, Narrow: // it still answers
	default:
		possible = f.disturbed(nodes)
	}
	return certain, possible
}

// checkTemporaryQueues returns, for each transient queue, what may have taken it away first: the
// end of the run of its node. It also checks that none is left at the end that had to go. Names of
// such queues are declared once.
func (c *checker) checkTemporaryQueues() map[string]*Op {
	endings, lasts := map[string]*Op{}, map[string]*Op{}
	var faults, moves []*Op
	for i := range c.ops {
		switch op := &c.ops[i]; {
		case op.Kind == FaultDone:
			faults = append(faults, op)
		case op.Kind == MoveQueue && c.traits[op.Name].isTemporary():
			moves = append(moves, op)
		case op.Kind == LookQueue && (op.Outcome == OK || op.Outcome == Absent):
			lasts[op.Name] = op
		}
	}
	for i := range c.ops {
		op := &c.ops[i]
		if op.Kind != DeclareQueue || !op.Traits.isTemporary() {
			continue
		}
		var certain *Op
		for _, f := range faults {
			if f.End+int64(DisturbedFor) < op.Start {
				continue
			}
			ended, possible := f.Fault.runsEnded(len(c.windows))
			home := c.locate(op, f, faults, moves)
			if home.mayBeOn(ended) || home.mayBeOn(possible) {
				if e := endings[op.Name]; e == nil || f.Start < e.Start {
					endings[op.Name] = &Op{Client: "cluster", Node: f.Node, Kind: DeleteQueue, Name: op.Name, Start: f.Start, End: f.End, Outcome: Unknown}
				}
			}
			if f.Start > op.End && home.certainlyOn(ended, len(c.windows)) {
				certain = f
			}
		}
		last := lasts[op.Name]
		if last != nil && last.Outcome == OK && (op.Traits.Exclusive || op.Outcome == OK && certain != nil && last.Start > certain.End) {
			c.violate("lingering", fmt.Sprintf("queue %s is still there, though its connection or the run of its node has ended\n    %s\n    %s",
				op.Name, op.line(), last.line()))
		}
	}
	return endings
}

// queueLocation is where a queue may be.
type queueLocation struct {
	node  int
	known bool // it is there and nowhere else
}

// locate returns where a queue may be when a fault comes. Another node gets a new queue when its
// client's is being drained or was taken for dead a moment ago, and queues move when an operator
// asks for that, or for their node to be drained, or for all to be spread.
func (c *checker) locate(declared, fault *Op, faults, moves []*Op) queueLocation {
	h := queueLocation{declared.Node, !c.disturbed(declared)}
	for _, m := range moves {
		h.known = h.known && (m.Name != declared.Name || m.Start > fault.End)
	}
	for _, f := range faults {
		if f.Fault.Kind == Drain || f.Fault.Kind == Rebalance {
			h.known = h.known && (f.Start > fault.End || f.End+int64(DisturbedFor) < declared.Start)
		}
	}
	return h
}

// mayBeOn says whether the queue may be on one of the nodes.
func (h queueLocation) mayBeOn(nodes []int) bool {
	for _, n := range nodes {
		if n == h.node || !h.known {
			return true
		}
	}
	return false
}

// certainlyOn says whether the queue is on one of these nodes, of that many.
func (h queueLocation) certainlyOn(nodes []int, of int) bool {
	return len(nodes) == of || h.known && h.mayBeOn(nodes)
}
