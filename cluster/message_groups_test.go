package cluster

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/policy"
)

func TestGroupArguments(t *testing.T) {
	t.Parallel()
	for key, allowed := range map[string]string{
		"x-group-by":            "routing-key, correlation-id, group-id or header:NAME",
		"x-group-max-in-flight": "an integer from 1 to 65535",
		"x-dispatch":            "round-robin or least-busy",
	} {
		for _, wrong := range []any{"header:", "", "1", 0, 65536, 1.5, true} {
			want(t, checkQueueArguments(resource{kindQueue, "q", "/"}, table(key, wrong)),
				"PRECONDITION_FAILED - invalid arg '"+key+"' for queue 'q' in vhost '/': expected "+allowed)
			// An earlier release has stored any value.
			if s, origins := policy.QueueSettings(table(key, wrong), policy.Effective{}); s.Groups != nil || s.LeastBusy || len(origins) != 0 {
				t.Errorf("%s = %v has an effect: %+v", key, wrong, s)
			}
		}
	}
}
