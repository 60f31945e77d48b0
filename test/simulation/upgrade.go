package simulation

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// finishUpgrade ends the behaviour of scenario.From. It excuses nothing.
const finishUpgrade part = "upgrade-finish"

// earlierReleases are those whose behaviour keeps all rules. Before 0.5.0 a queue had no lasting
// books, for example, and did not outlast a silence of its node.
var earlierReleases = []meta.Release{meta.Release05, meta.Release06, meta.Release07}

// upgraded lets s begin with an unfinished upgrade. In half of the cases the operator finishes it just
// before or after another event begins.
func (s scenario) upgraded() scenario {
	rng := s.random(finishUpgrade, "event")
	s.From = pick(rng, earlierReleases...)
	finish := event{Part: finishUpgrade, At: calmStart + upTo(rng, eventsEnd-calmStart)}
	if len(s.Events) > 0 && rng.IntN(2) == 0 {
		if other := pick(rng, s.Events...); other.At > sourTime {
			finish.At = other.At - sourTime + upTo(rng, 2*sourTime)
		}
	}
	s.Events = append(s.Events, finish)
	return s
}

// origin returns the edit that gives a site the metadata of the earlier release, if there is one.
func (w *world) origin() func(*config.Config) {
	if w.From == 0 {
		return func(*config.Config) {}
	}
	return testcluster.UpgradedFrom(w.t, w.From)
}

// finishUpgrade repeats the request through random nodes until it succeeds. It needs no force.
func (w *world) finishUpgrade(e event) {
	rng := w.random(e)
	err := w.Record(incident(finishUpgrade), func() error {
		if err := w.behavesLike(w.From); err != nil {
			return err
		}
		return eventually(func() error {
			service := adminv1.NewUpgradeServiceClient(pick(rng, w.members()...).Admin())
			return failure(service.FinishUpgrade(w.call(), &adminv1.FinishUpgradeRequest{}))
		})
	})
	w.Judge("upgrade", err == nil, false, "%s at %v: %v", finishUpgrade, w.Now(), err)
}

// checkUpgrade requires that the finish has lasted. A forced promotion may lose it, as any change.
func (w *world) checkUpgrade() {
	if w.plans(finishUpgrade) {
		err := w.behavesLike(meta.NewestRelease)
		w.Judge("upgrade", err == nil, w.Promotion != nil, "after the finish: %v", err)
	}
}

// behavesLike returns an error if a running member has another behaviour than that of r.
func (w *world) behavesLike(r meta.Release) error {
	for _, n := range w.members() {
		running := n.Node()
		if running == nil {
			continue
		}
		if has := running.Broker().State().Behaviour(); has != r {
			return fmt.Errorf("%s has the behaviour of %v, not of %v", n.Name, has, r)
		}
	}
	return nil
}
