package trial

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"

	"github.com/brokerd/brokerd/admin/migrate"
)

// errHazard is the cause of every reason not to trace. It refuses a start, and ends a trial.
var errHazard = errors.New("tracing would put RabbitMQ at risk")

var crashingVersions = regexp.MustCompile(`^3\.13\.[0-4]\b`)

// checkVersion refuses the releases before the fix in rabbitmq-server's pull request 11665.
func checkVersion(version string) error {
	if crashingVersions.MatchString(version) {
		return fmt.Errorf("%w: under tracing, %s crashes a channel that publishes a direct reply; upgrade it first", errHazard, version)
	}
	return nil
}

// memoryShare is the part of its memory limit that a node of RabbitMQ may use. The firehose has no
// flow control, so copies can pile up before they reach the bounded queue. An alarm would already
// block the applications.
const memoryShare = 0.9

// checkResources returns errHazard at an alarm or shortly before it, and another error if it cannot
// tell.
func checkResources(ctx context.Context, api migrate.API) error {
	switch err := api.Get(ctx, "health/checks/alarms", nil); {
	case migrate.Refused(err, http.StatusServiceUnavailable):
		return fmt.Errorf("%w: it has an alarm", errHazard)
	case err != nil:
		return err
	}
	var nodes []struct {
		Name  string
		Used  float64 `json:"mem_used"`
		Limit any     `json:"mem_limit"` // a word if there is none
	}
	err := api.Statistics(ctx, "nodes?columns=name,mem_used,mem_limit", &nodes)
	for _, n := range nodes {
		if limit, _ := n.Limit.(float64); limit > 0 && n.Used > memoryShare*limit {
			return fmt.Errorf("%w: node %s is close to its memory alarm", errHazard, n.Name)
		}
	}
	return err
}

// checkFirehose fails if the trial's tracing sends copies anywhere but to its own queues. A forgotten
// queue would fill up, and an alternate exchange would pass copies to applications.
func checkFirehose(there *migrate.Topology, switches []traceSwitch) error {
	for route := range there.Routes {
		ours := func(sw traceSwitch) bool { return sw.VHost == route.From.VHost && (sw.State == foundOff || sw.owed()) }
		if route.From.Name != traceExchange || !slices.ContainsFunc(switches, ours) {
			continue
		}
		remedy := "remove that binding"
		if route.Alternate {
			remedy = "exclude it from the policy that sets this alternate exchange"
		}
		return fmt.Errorf("%w: %s in vhost '%s' would send copies to '%s' too; %s", errHazard, traceExchange, route.From.VHost, route.To.Name, remedy)
	}
	return nil
}
