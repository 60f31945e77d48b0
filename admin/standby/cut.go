package standby

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// passTime bounds the wait for a node. commitTime, which is less, bounds that for a queue's log.
	passTime   = 5 * time.Second
	commitTime = 3 * time.Second
	// roundBytes is about what all nodes read for a round. They may collect as much again meanwhile.
	roundBytes = 12 << 20
)

// cut leads the nodes of this cluster through a round.
func (s *Service) cut(ctx context.Context, r *request) (out roundReply, _ error) {
	out.Parts = map[string]*part{}
	for n := range s.broker.State().Nodes() {
		out.Parts[n.Name] = new(part)
	}
	ask := r.Round
	ask.Budget = min(ask.Budget, roundBytes) / max(len(out.Parts), 1)
	pass := func(op op) {
		ctx, cancel := context.WithTimeout(ctx, passTime)
		defer cancel()
		one := &request{Op: op, From: r.From, Round: ask}
		_ = each(slices.Collect(maps.Keys(out.Parts)), -1, func(node string) error { // the parts have the errors
			if p := out.Parts[node]; p.Failure != "" {
				return nil
			} else if a, err := s.askMember(ctx, node, one); err != nil {
				p.Failure = err.Error()
			} else {
				*p = a.Part
			}
			return nil
		})
	}
	pass(opBegin)
	out.At, ask.Open, ask.Close = time.Now(), nil, nil
	if err := s.catchUp(ctx); err != nil {
		return out, err
	}
	state := s.broker.State()
	for v := range state.VHosts() {
		if state.AnyQueue(v.Name, meta.MQTTStore) != nil {
			pass(opRelay)
			break
		}
	}
	pass(opFinish)

	past, err := s.historyFor(state, r)
	if err != nil || past.WentBack {
		return roundReply{History: past}, err
	}
	out.History = past
	base := s.sent.Swap(state)
	if base != nil && base.Index() != ask.Index {
		base = nil
	}
	out.Delta, out.Hash = *state.Since(base, r.From.path()), s.broker.Meta().Hash(state.Index())
	if err := readable(state, &r.From); err != nil {
		return out, err
	}
	s.vouch(ctx, state, &r.Round, &out)
	return out, nil
}

// answerMember handles a request from a node of this cluster.
func (s *Service) answerMember(ctx context.Context, r *request) (_ *reply, err error) {
	a := new(reply)
	switch r.Op {
	case opBegin, opRelay, opFinish:
		err = s.pass(ctx, r, &a.Part)
	case opRefusal:
		s.refusals.put(r.Refusal)
	case opSkip, opHold, opApply, opAdopt, opProbe:
		a.Receipts, err = s.receive(ctx, r)
	default:
		err = refusef("its release does not know request %d", r.Op)
	}
	return a, err
}
