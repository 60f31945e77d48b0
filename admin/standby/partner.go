package standby

import (
	"context"
	"math/rand/v2"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/planted"
)

// partner is a connection to the other cluster. One goroutine uses it.
type partner struct {
	s       *Service
	at      endpoint
	cluster string // its ID, or "" to accept any
	conn    *grpc.ClientConn
	first   int
	stored  bool   // at is the pair's endpoint, and not one that an operator tries
	version uint32 // of its last greeting
	pace    pace
}

func (s *Service) partnerOf(p *pair) *partner {
	return &partner{s: s, at: p.Endpoint, cluster: p.Partner, first: rand.N(maxAddresses), stored: true}
}

func (p *partner) close() {
	if p.conn != nil {
		_ = p.conn.Close() // nothing is in flight
		p.conn = nil
	}
}

// ask sends a request, and draws the consequences of the greeting in its reply.
func (p *partner) ask(ctx context.Context, r *request) (*reply, error) {
	r.From = p.s.greeting()
	a, err := p.send(ctx, r)
	for try := 1; try < min(len(p.at.Addresses), 3) && status.Code(err) == codes.Unavailable && err != errSilent && ctx.Err() == nil; try++ {
		if a, err = p.send(ctx, r); err == nil {
			a.resent = try
		}
	}
	switch code, text := status.Code(err), textOf(err); {
	case err == nil:
	case code == codes.Unimplemented, strings.HasPrefix(text, "nobody may use"): // how a node refuses an unknown method
		return nil, refusef("the release at %s is too old for a standby: upgrade it to %s or later", p.at, meta.Release05)
	case code == codes.Unauthenticated, code == codes.PermissionDenied:
		return nil, p.refused(ctx, refusef("%s needs one of its administrators: %s", p.at, text))
	case strings.Contains(text, "x509: "), strings.Contains(text, "remote error: tls: ") && strings.Contains(text, "certificate"):
		return nil, p.refused(ctx, status.Errorf(codes.Unavailable, "%s cannot be asked: %s", p.at, text))
	case strings.Contains(text, "ALPN"), strings.Contains(text, "server preface"):
		return nil, status.Errorf(codes.Unavailable, "%s does not answer as an admin listener (port %s by default; grpcs:// if it has TLS): %s", p.at, defaultPort, text)
	default:
		return nil, status.Errorf(codes.Unavailable, "%s cannot be asked: %s", p.at, text)
	}
	if p.cluster != "" && a.From.Cluster != p.cluster && !planted.On(planted.TrustSource) {
		p.close()
		return nil, refusef("%s is another cluster than the one that this cluster is paired with", p.at)
	}
	if p.stored {
		p.s.noteRefusal(ctx, outgoing, "")
	}
	if err := p.s.learn(ctx, &a.From); err != nil {
		return nil, err
	} else if a.Refusal != "" {
		return nil, refusef("%s refuses: %s", p.at, a.Refusal)
	}
	return a, nil
}

// refused makes a refused password or certificate known in both clusters, and returns err.
func (p *partner) refused(ctx context.Context, err error) error {
	if p.stored {
		p.s.noteRefusal(ctx, outgoing, textOf(err))
		p.s.fence(ctx, p.first)
	}
	return err
}

// send is one attempt of ask. After a failure the next one prefers another node.
func (p *partner) send(ctx context.Context, r *request) (a *reply, err error) {
	if p.conn == nil {
		p.first++
		if p.conn, err = p.at.dial(p.s.dialer, p.first); err != nil {
			return nil, err
		}
	}
	if r.Op == opRound {
		r.Round.Budget, r.Round.Room = min(r.Round.Budget, p.pace.budget()), p.s.room()
		defer func() { p.pace.note(a) }()
	}
	latest := formFor(func(f meta.Feature) bool { return p.version >= f })
	if a, err = call(ctx, p.conn, r, latest); err != nil {
		p.close()
		return nil, err
	}
	p.version = a.From.Version
	return a, nil
}

// answerPartner handles a request from another cluster.
func (s *Service) answerPartner(ctx context.Context, r *request) (*reply, error) {
	if r.Op != opRound { // a round catches up between its passes
		if err := s.catchUp(ctx); err != nil {
			return nil, err
		}
	}
	if r.From.Cluster == s.pair().Partner {
		s.noteRefusal(ctx, incoming, "")
	}
	a, err := new(reply), s.learn(ctx, &r.From)
	if err == nil {
		err = s.dispatch(ctx, r, a)
	}
	if status.Code(err) == codes.FailedPrecondition {
		a, err = &reply{Refusal: textOf(err)}, nil
	}
	a.From = s.greeting()
	return a, err
}

// detachedText must not change: released clusters send it, store it in report.Error and look for it.
const detachedText = "it has detached this cluster, or has never been paired with it"

func (s *Service) dispatch(ctx context.Context, r *request, a *reply) (err error) {
	p := s.pair()
	switch {
	case r.Op == opGreet:
		return nil
	case r.Op == opPair:
		return s.accept(ctx, p, r, a)
	case p.Partner != r.From.Cluster && !p.rescues(r) && !planted.On(planted.TrustSource):
		return refusef(detachedText)
	case p.Role > meta.Yielding:
		return refusef("it is not the primary")
	}
	switch r.Op {
	case opResume:
		return s.resume(ctx, p)
	case opRound:
		a.Round, err = s.cut(ctx, r)
		return err
	case opYield:
		err = s.yield(ctx, p, r.Timeout)
		a.Revision = p.Revision
		return err
	case opDemote:
		return s.demote(ctx, p, r)
	case opLacks:
		a.Progress, a.Round.Delta = p.progressFor(s.broker.State(), r.From.Cluster), *s.broker.State().Since(nil, r.From.path())
		return s.tellSilent(p, r, a)
	case opRescue:
		return s.adopt(ctx, p, r, a)
	case opOmit:
		a.Omitted = s.omissions(ctx)
		return nil
	case opHistory:
		state := s.broker.State()
		a.Round.Hash = s.broker.Meta().Hash(state.Index())
		a.Round.History, err = s.historyFor(state, r)
		return err
	case opCompare:
		a.Receipts = s.deliver(ctx, opProbe, p.Revision, r.Parcels)
		return nil
	case opRestore:
		return s.restore(ctx, r, a)
	}
	return refusef("its release does not know request %d: upgrade it", r.Op)
}
