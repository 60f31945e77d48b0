package api

import (
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/check"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *call) trials() adminv1.TrialServiceClient { return adminv1.NewTrialServiceClient(c.admin) }

func getTrial(c *call) (any, error) {
	r, err := c.trials().GetTrial(c.ctx(), &adminv1.GetTrialRequest{})
	return showTrial(r.GetTrial()), err
}

func showTrial(t *adminv1.Trial) *object {
	var examples, nodes []*object
	for _, e := range t.GetExamples() {
		examples = append(examples, obj("kind", e.GetKind(), "vhost", e.GetVhost(), "exchange", e.GetExchange(),
			"routing_key", e.GetRoutingKey(), "text", e.GetText(), "count", e.GetCount()))
	}
	for _, u := range t.GetNodes() {
		nodes = append(nodes, obj("node", u.GetNode(), "cpu_cores", u.GetCpuCores(), "memory_bytes", u.GetMemoryBytes(), "disk_bytes", u.GetDiskBytes()))
	}
	phase, n := "none", t.GetCounts()
	if t.GetPhase() != 0 {
		phase = strings.ToLower(strings.TrimPrefix(t.GetPhase().String(), "TRIAL_PHASE_"))
	}
	return obj("phase", phase, "result", t.GetResult(), "from", t.GetFrom(), "version", t.GetVersion(), "vhosts", t.GetVhosts(),
		"started", t.GetStarted().AsTime().UnixMilli(), "until", t.GetUntil().AsTime().UnixMilli(), "stopped", t.GetStopped(),
		"error", t.GetError(), "tracing", t.GetTracing(), "user", t.GetUser(), "replayed", n.GetReplayed(), "missed", n.GetMissed(),
		"refused", n.GetRefused(), "misrouted", n.GetMisrouted(), "unexplained", n.GetUnexplained(), "skipped", n.GetSkipped(),
		"examples", examples, "peak_rate", t.GetPeakRate(), "confirm_p99_ms", t.GetConfirmP99Ms(), "nodes", nodes,
		"plan_differences", t.GetPlanDifferences(), "not_covered", t.GetNotCovered(), "same", n.GetSame(),
		"plan_warnings", t.GetPlanWarnings(), "client_refusals", t.GetClientRefusals(), "refused_clients", t.GetRefusedClients(),
		"left_out_vhosts", t.GetLeftOutVhosts())
}

func startTrial(c *call) (any, error) {
	f := c.fields("from", "seconds")
	request := &adminv1.StartTrialRequest{Migration: f.migrationOptions("from"), DryRun: f.flag("dry_run"),
		Duration: &durationpb.Duration{Seconds: f.number("seconds")}}
	if f.has("node_urls") {
		request.Url = f.tags("node_urls")
	}
	if f.has("include_amqp10") {
		request.IncludeAmqp10 = f.tags("include_amqp10")
	}
	if f.err != nil {
		return nil, f.err
	}
	r, err := c.trials().StartTrial(c.ctx(), request)
	return obj("effects", r.GetEffects(), "trial", showTrial(r.GetTrial()), "check", showCheck(r.GetCheck())), err
}

func stopTrial(c *call) (any, error) {
	f := c.fields()
	request := &adminv1.StopTrialRequest{Force: f.flag("force")}
	if f.err != nil {
		return nil, f.err
	}
	if _, err := c.trials().StopTrial(c.ctx(), request); err != nil {
		return nil, err
	}
	return getTrial(c)
}

func clearTrial(c *call) (any, error) {
	r, err := c.trials().ClearTrial(c.ctx(), &adminv1.ClearTrialRequest{})
	if err != nil {
		return nil, err
	}
	if err := check.Err(r.GetCheck()); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return getTrial(c)
}
