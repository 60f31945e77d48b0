package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestTracingAfterATrialIsCritical(t *testing.T) {
	for _, c := range []struct {
		phase   adminv1.TrialPhase
		left    time.Duration
		problem string
		want    bool
	}{
		{adminv1.TrialPhase_TRIAL_PHASE_RUNNING, time.Hour, "", false},
		{adminv1.TrialPhase_TRIAL_PHASE_RUNNING, -time.Hour, "", true}, // no node runs the job
		{adminv1.TrialPhase_TRIAL_PHASE_ENDING, 0, "a node does not answer", true},
		{adminv1.TrialPhase_TRIAL_PHASE_ENDED, 0, "", true},
	} {
		d := &diagnosis{Node: &Node{Trial: func() *adminv1.Trial {
			return &adminv1.Trial{Phase: c.phase, Until: timestamppb.New(time.Now().Add(c.left)), Error: c.problem, Tracing: []string{"trace_off"}}
		}}}
		d.trial()
		got := slices.ContainsFunc(d.list, func(f *adminv1.Finding) bool {
			return f.GetSeverity() == critical && strings.Contains(f.GetRemedy(), "trace_off")
		})
		if got != c.want || len(d.list) == 0 {
			t.Errorf("%+v: got %v", c, d.list)
		}
	}
}
