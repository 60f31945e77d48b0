package migrate

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// tick is how often the runner looks for work in this cluster's queues.
	tick = 250 * time.Millisecond
	// surveyPause is the least pause between surveys. It grows to surveyShare times the duration of
	// a survey, up to maxPause, which bounds the load on a broker with many queues.
	surveyPause = time.Second
	surveyShare = 4
	maxPause    = 10 * time.Second
	// savePause is how often changed progress is written to the metadata.
	savePause = 5 * time.Second
	// grace is how long messages in flight may take to be confirmed when the job stops.
	grace = 10 * time.Second
)

// runner is one run of the job, in one phase and on one node. The goroutines of the pairs use only
// the fields up to workers.
type runner struct {
	*Service
	spec      *spec
	pool      *pool
	remote    atomic.Pointer[survey] // surveys[there]
	moved     [2]atomic.Uint64       // messages that have left each side
	drains    atomic.Int32           // transfers that no consumer waits for
	losses    losses
	unsaved   atomic.Bool   // a pair needs its limitUse in the metadata
	extending tasks.Mutex   // guards extended, and is held while permissions change
	extended  map[name]bool // see extendRights
	workers   sync.WaitGroup

	surveys    [2]*survey // nil before the first one
	surveyed   time.Time
	failure    error // of the last survey
	pairs      map[name]*pair
	pairCounts map[string][]int   // the number of pairs for each connKey.number from 1, by vhost
	senders    map[string]*sender // by connection
	seen       seen
	failures   map[objectID]failure
	orphans    map[name]bool // stand-ins whose original was missing
	reviewed   struct {      // what the holds rest on
		there *survey
		here  *meta.State
	}

	// quietSince is when the surveys began to show no obstacle and quietMoved as the total moved.
	quietSince time.Time
	quietMoved uint64
	refuted    error // why conclude has failed, until a survey shows an obstacle itself
}

func (s *Service) newRunner(sp *spec) *runner {
	return &runner{Service: s, spec: sp, pool: &pool{service: s, spec: sp}, pairs: make(map[name]*pair), pairCounts: make(map[string][]int),
		extended: make(map[name]bool)}
}

// run works until ctx ends or the migration is over.
func (r *runner) run(ctx context.Context) error {
	api := r.spec.management()
	defer api.close()
	defer r.pool.close()
	defer r.live.Store(nil)
	r.load()
	for r.work(ctx, api) {
		if r.refuted = r.conclude(ctx, api); r.refuted == nil {
			return nil
		}
		r.quietSince = time.Time{}
		r.publish()
		tasks.Sleep(ctx, surveyPause)
	}
	if !errors.Is(context.Cause(ctx), link.ErrFenced) {
		r.save(ctx)
	}
	return nil
}

// work moves messages. It returns true when the broker that is being left looks empty, and false
// when ctx ends. Nothing is in flight then.
func (r *runner) work(ctx context.Context, api *management) bool {
	ctx, stop := context.WithCancel(ctx)
	defer r.workers.Wait()
	defer stop()
	var nextSurvey, nextSave time.Time
	for pause := time.Duration(0); tasks.Sleep(ctx, pause); {
		begin := time.Now()
		if pause = tick; begin.After(nextSurvey) {
			r.setFailure(ctx, r.survey(ctx, api))
			nextSurvey = time.Now().Add(min(max(surveyPause, surveyShare*time.Since(begin)), maxPause))
			if r.failure == nil && r.mirror(ctx) {
				nextSurvey = time.Now()
			}
			if r.quiet() {
				return true
			}
		} else if r.surveys[here] != nil {
			if queues, err := r.queuesHere(ctx, r.spec); err == nil { // the next survey reports an error
				local := *r.surveys[here]
				local.queues, r.surveys[here] = queues, &local
				r.match()
			}
			pause = min(max(tick, 2*surveyShare*time.Since(begin)), maxPause/surveyShare)
		}
		if r.reviewHolds(ctx) != nil {
			break
		}
		for _, p := range r.pairs {
			p.wake(ctx)
		}
		r.publish()
		wanted := r.unsaved.Swap(false)
		if r.losses.unsaved() || wanted || begin.After(nextSave) {
			r.save(ctx)
			nextSave = time.Now().Add(savePause)
		}
	}
	return false
}

// setFailure logs only the beginning and the end of an outage.
func (r *runner) setFailure(ctx context.Context, err error) {
	if err != nil && r.failure == nil && ctx.Err() == nil {
		r.log.Warn("the migration cannot read the brokers, and keeps trying", "from", r.spec.From, "error", err)
	} else if err == nil && r.failure != nil {
		r.log.Info("the migration continues", "from", r.spec.From)
	}
	r.failure = err
}

func (r *runner) survey(ctx context.Context, api *management) error {
	begin := time.Now()
	remote, err := api.survey(ctx)
	if err != nil {
		if ctx.Err() == nil {
			r.forgetTransient()
		}
		return err
	}
	if err := r.spec.checkCluster(remote); err != nil {
		return err
	}
	remote.clients = slices.DeleteFunc(remote.clients, r.pool.owns)
	local, err := r.surveyHere(ctx, r.spec)
	if err != nil {
		return err
	}
	r.surveys, r.surveyed = [2]*survey{there: remote, here: local}, begin
	r.remote.Store(remote)
	r.match()
	r.surveyPublishers(ctx, api)
	for _, p := range r.pairs {
		r.reviewLimitUse(p)
	}
	return nil
}

// match gives each queue in the surveys a pair, and forgets the pairs of deleted queues.
func (r *runner) match() {
	for _, v := range r.surveys {
		for n := range v.queues {
			r.pair(n)
		}
	}
	for n, p := range r.pairs {
		queues := [2]*queueInfo{r.surveys[there].queues[n], r.surveys[here].queues[n]}
		if p.update(queues); queues == [2]*queueInfo{} && !p.busy() {
			r.pairCounts[n.VHost][p.number-1]--
			delete(r.pairs, n)
		}
	}
}

// pair finds or adds a pair.
func (r *runner) pair(n name) *pair {
	if r.pairs[n] == nil {
		pairCounts, i := r.pairCounts[n.VHost], 0
		for i < len(pairCounts) && pairCounts[i] == pairsPerConn {
			i++
		}
		if i == len(pairCounts) {
			pairCounts = append(pairCounts, 0)
		}
		pairCounts[i]++
		r.pairCounts[n.VHost], r.pairs[n] = pairCounts, &pair{r: r, name: n, number: i + 1}
	}
	return r.pairs[n]
}
