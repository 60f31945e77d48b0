package api

import (
	"strconv"
	"strings"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *call) migrations() adminv1.MigrationServiceClient {
	return adminv1.NewMigrationServiceClient(c.admin)
}

func getMigration(c *call) (any, error) {
	limit := c.r.URL.Query().Get("max_queues")
	n, err := strconv.ParseUint(limit, 10, 32)
	if err != nil && limit != "" {
		return nil, bad("max_queues must be a number")
	}
	r, err := c.migrations().GetMigration(c.ctx(), &adminv1.GetMigrationRequest{MaxQueues: uint32(n)})
	return showMigration(r.GetMigration()), err
}

func showMigration(m *adminv1.Migration) *object {
	var queues, clients []*object
	for _, q := range m.GetQueues() {
		queues = append(queues, obj("vhost", q.GetVhost(), "name", q.GetName(), "type", q.GetType(), "state", q.GetState(), "left", q.GetLeft(),
			"unacknowledged", q.GetUnacknowledged(), "moved", q.GetMoved(), "returned", q.GetReturned(), "here", q.GetHere(),
			"consumers_here", q.GetConsumersHere(), "consumers_there", q.GetConsumersThere(), "problem", q.GetProblem()))
	}
	for _, k := range m.GetClients() {
		clients = append(clients, obj("vhost", k.GetVhost(), "name", k.GetName(), "user", k.GetUser(), "client", k.GetClient(),
			"protocol", k.GetProtocol(), "role", k.GetRole()))
	}
	phase := "none"
	if m.GetPhase() != 0 {
		phase = strings.ToLower(strings.TrimPrefix(m.GetPhase().String(), "MIGRATION_PHASE_"))
	}
	return obj("phase", phase, "from", m.GetFrom(), "version", m.GetVersion(), "vhosts", m.GetVhosts(), "node", m.GetNode(),
		"surveyed", m.GetSurveyed().AsTime().UnixMilli(), "error", m.GetError(), "left", m.GetLeft(), "moved", m.GetMoved(),
		"returned", m.GetReturned(), "here", m.GetHere(), "obstacles", m.GetObstacles(), "warnings", m.GetWarnings(),
		"queue_count", m.GetQueueCount(), "client_count", m.GetClientCount(), "queues", queues, "clients", clients, "back", m.GetBack(),
		"check", showCheck(m.GetCheck()))
}

func showPlan(p *adminv1.MigrationPlan) *object {
	var differences []*object
	for _, d := range p.GetDifferences() {
		differences = append(differences, obj("vhost", d.GetVhost(), "kind", d.GetKind(), "name", d.GetName(), "text", d.GetText(),
			"loss", d.GetLoss(), "discarded", d.GetDiscarded(), "held", d.GetHeld()))
	}
	return obj("source", showMigration(p.GetSource()), "bytes", p.GetBytes(), "definitions", p.GetDefinitions(), "left_out", p.GetLeftOut(),
		"notes", p.GetNotes(), "differences", differences, "refusal", p.GetRefusal(), "check", showCheck(p.GetCheck()))
}

func showCheck(c *adminv1.Check) *object {
	return obj("failures", c.GetFailures(), "failure_count", c.GetFailureCount(), "left_out", c.GetLeftOut(), "left_out_count", c.GetLeftOutCount())
}

func (c *call) migrationOptions() (*adminv1.MigrationOptions, error) {
	f := c.fields("from")
	o := f.migrationOptions("from")
	return o, f.err
}

// migrationOptions takes RabbitMQ's URL from the field of the given name.
func (f *fields) migrationOptions(url string) *adminv1.MigrationOptions {
	o := &adminv1.MigrationOptions{From: f.text(url), Ca: f.text("ca"), Quorum: f.text("quorum"),
		AcceptDifferences: f.flag("accept_differences")}
	if f.has("amqp") {
		o.Amqp = f.tags("amqp")
	}
	if f.has("vhosts") {
		o.Vhosts = f.tags("vhosts")
	}
	if f.has("prefetch") {
		o.Prefetch = uint32(min(uint64(f.number("prefetch")), 1<<31)) // the admin API names the limit
	}
	return o
}

func planMigration(c *call) (any, error) {
	o, err := c.migrationOptions()
	if err != nil {
		return nil, err
	}
	r, err := c.migrations().PlanMigration(c.ctx(), &adminv1.PlanMigrationRequest{Migration: o})
	return showPlan(r.GetPlan()), err
}

func startMigration(c *call) (any, error) {
	o, err := c.migrationOptions()
	if err != nil {
		return nil, err
	}
	r, err := c.migrations().StartMigration(c.ctx(), &adminv1.StartMigrationRequest{Migration: o})
	return showPlan(r.GetPlan()), err
}

func migrateBack(c *call) (any, error) {
	f := c.fields()
	request := &adminv1.MigrateBackRequest{Migration: f.migrationOptions("to"), DryRun: f.flag("dry_run"),
		RestartDelays: f.flag("restart_delays"), IgnoreIdleClients: f.flag("ignore_idle_clients")}
	if f.err != nil {
		return nil, f.err
	}
	r, err := c.migrations().MigrateBack(c.ctx(), request)
	return showPlan(r.GetPlan()), err
}

func finishMigration(c *call) (any, error) { return c.endMigration(false) }
func abortMigration(c *call) (any, error)  { return c.endMigration(true) }

func (c *call) endMigration(abort bool) (any, error) {
	f := c.fields()
	request := &adminv1.EndMigrationRequest{Abort: abort, Force: f.flag("force"), RestartDelays: f.flag("restart_delays"),
		IgnoreIdleClients: f.flag("ignore_idle_clients"), OnlyChosen: f.flag("only_chosen"), AcceptDifferences: f.flag("accept_differences"),
		Url: f.text("from")}
	if f.err != nil {
		return nil, f.err
	}
	r, err := c.migrations().EndMigration(c.ctx(), request)
	return obj("warnings", r.GetWarnings(), "check", showCheck(r.GetCheck())), err
}
