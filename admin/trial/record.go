package trial

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	preparing = adminv1.TrialPhase_TRIAL_PHASE_PREPARING
	running   = adminv1.TrialPhase_TRIAL_PHASE_RUNNING
	ending    = adminv1.TrialPhase_TRIAL_PHASE_ENDING
	ended     = adminv1.TrialPhase_TRIAL_PHASE_ENDED
)

// record is all that the cluster knows of a trial. It is the member "Trial" of the JSON in
// meta.Migration.Spec. A trial and a migration thus share one revision, and cannot both start.
type record struct {
	Phase          adminv1.TrialPhase // 0 if there is no trial
	Source         migrate.Source     // has a login only while it runs or is ending
	Started, Until time.Time
	Stopped        string // why it has ended early
	Forced         bool   // the job gives up what it cannot put back
	Error          string
	Runs           int // counts the runs of the job; only the latest may write

	Switches []traceSwitch
	HasUser  bool // the user Source.ID may exist at RabbitMQ

	Differences []string // of the plan
	Warnings    []string // the notes of the plan
	Findings    findings

	Before   []vhostRules          // the chosen vhosts that this cluster had before
	Imported map[string]meta.VHost // the chosen vhosts after the import; nil if that was interrupted
	Clearing []string              // the vhosts that a Clear has decided to delete

	// Adding has the users that the import adds, until the baseline has them for good.
	Adding []string `json:",omitempty"`

	baseline []byte // if set, change stores it as meta.Migration.Seen
}

func recordIn(s *meta.State) *record {
	var spec struct{ Trial record }
	_ = json.Unmarshal(s.Migration().Spec, &spec) // fails only for the empty spec
	return &spec.Trial
}

func (r *record) active() bool { return r.Phase != 0 && r.Phase != ended }

// stop begins the end, unless that has begun. why is empty if the time is over.
func (r *record) stop(why string) {
	if r.Phase == preparing || r.Phase == running {
		r.Phase, r.Stopped, r.Until = ending, why, time.Now()
	}
}

var errSuperseded = errors.New("another command or node has taken over the trial")

// change stores what edit makes of the record. It calls edit again if another change came first.
func (s *Service) change(ctx context.Context, edit func(*record, *meta.State) error) error {
	for {
		state := s.broker.State()
		old, r := state.Migration(), recordIn(state)
		if err := edit(r, state); err != nil {
			return err
		}
		spec := make(map[string]json.RawMessage)
		_ = json.Unmarshal(old.Spec, &spec) // fails only for the empty spec
		delete(spec, "Trial")
		if r.Phase != 0 {
			spec["Trial"], _ = json.Marshal(r) // plain data always encodes
		}
		encoded, _ := json.Marshal(spec)
		result, err := s.broker.Cluster().Propose(ctx, meta.UpdateMigration{Revision: old.Revision, Spec: encoded, Seen: r.baseline})
		if err != nil || result.Created {
			return err
		}
	}
}

// maxSentences bounds each list of sentences in a record.
const maxSentences = 100

// addSentence appends to a list, unless that has the sentence or is full.
func addSentence(list []string, sentence string) []string {
	switch {
	case len(list) >= maxSentences || slices.Contains(list, sentence):
		return list
	case len(list) == maxSentences-1:
		return append(list, "and more")
	}
	return append(list, sentence)
}

// SourceCA returns the CAs in PEM that were given for a running trial, if any.
func SourceCA(s *meta.State) []byte {
	if r := recordIn(s); r.active() {
		return []byte(r.Source.CA)
	}
	return nil
}
