package trial

import (
	"context"
	"errors"
	"log/slog"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Service is one node's part in trials.
type Service struct {
	broker     *cluster.Broker
	migrations *migrate.Service
	tendAll    func(context.Context) []*adminv1.TendTrialResponse
	log        *slog.Logger
}

// New returns a service, whose Kind the caller must register. tendAll calls Drain on each node that
// answers, and measures it.
func New(b *cluster.Broker, m *migrate.Service, tendAll func(context.Context) []*adminv1.TendTrialResponse, log *slog.Logger) *Service {
	return &Service{broker: b, migrations: m, tendAll: tendAll, log: log}
}

// Kind describes the job of a trial.
func (s *Service) Kind() link.Kind {
	const kind = "trial"
	return link.Kind{
		Name:    kind,
		AnyRole: true, // tracing must be put back whatever becomes of this cluster
		Affected: func(_ *meta.State, c meta.Change) bool {
			after, ok := c.After.(*meta.Migration)
			before, _ := c.Before.(*meta.Migration)
			return ok && (before == nil || before.Revision != after.Revision)
		},
		Plan: func(state *meta.State) []link.Job {
			r := recordIn(state)
			if !r.active() {
				return nil
			}
			return []link.Job{{Key: link.Key{Kind: kind, Name: kind}, Revision: r.Source.ID,
				Run: func(ctx context.Context, _ *link.Reporter) error { return s.runJob(ctx, r.Source.ID) }}}
		},
		Suspends: func(state *meta.State) error {
			if recordIn(state).Phase != 0 {
				return migrate.TrialRefusal(state)
			}
			return nil
		},
	}
}

// Stop makes the job end the trial. After the end, it returns the result of checkEnded.
func (s *Service) Stop(ctx context.Context, force bool, from string) (*adminv1.Check, error) {
	if r := recordIn(s.broker.State()); r.Phase == ended {
		return s.checkEnded(ctx, r, from)
	}
	return nil, s.change(ctx, func(r *record, _ *meta.State) error {
		if r.Phase == 0 {
			return errors.New("there is no trial")
		}
		r.stop("an operator has stopped it")
		r.Forced = r.Forced || force
		return nil
	})
}
