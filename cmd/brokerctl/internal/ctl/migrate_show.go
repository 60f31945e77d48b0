package ctl

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var migrationQueueColumns = output.Columns[*adminv1.MigrationQueue]{
	{Name: "vhost", Get: func(q *adminv1.MigrationQueue) any { return q.GetVhost() }},
	{Name: "name", Get: func(q *adminv1.MigrationQueue) any { return q.GetName() }},
	{Name: "moved", Get: func(q *adminv1.MigrationQueue) any { return q.GetMoved() }},
	{Name: "returned", Get: func(q *adminv1.MigrationQueue) any { return q.GetReturned() }},
	{Name: "left", Get: func(q *adminv1.MigrationQueue) any { return q.GetLeft() }},
	{Name: "unacknowledged", Get: func(q *adminv1.MigrationQueue) any { return q.GetUnacknowledged() }},
	{Name: "state", Get: func(q *adminv1.MigrationQueue) any { return q.GetState() }},
	{Name: "consumers_here", Get: func(q *adminv1.MigrationQueue) any { return q.GetConsumersHere() }},
	{Name: "consumers_there", Get: func(q *adminv1.MigrationQueue) any { return q.GetConsumersThere() }},
	{Name: "here", Get: func(q *adminv1.MigrationQueue) any { return q.GetHere() }, Extra: true},
	{Name: "type", Get: func(q *adminv1.MigrationQueue) any { return q.GetType() }, Extra: true},
	{Name: "problem", Get: func(q *adminv1.MigrationQueue) any { return q.GetProblem() }, Extra: true},
}

// storedColumns is the number of migrationQueueColumns that are known without a survey.
const storedColumns = 4

var migrationClientColumns = output.Columns[*adminv1.MigrationClient]{
	{Name: "vhost", Get: func(k *adminv1.MigrationClient) any { return k.GetVhost() }},
	{Name: "name", Get: func(k *adminv1.MigrationClient) any { return k.GetName() }},
	{Name: "user", Get: func(k *adminv1.MigrationClient) any { return k.GetUser() }},
	{Name: "client", Get: func(k *adminv1.MigrationClient) any { return k.GetClient() }},
	{Name: "protocol", Get: func(k *adminv1.MigrationClient) any { return k.GetProtocol() }},
	{Name: "role", Get: func(k *adminv1.MigrationClient) any { return k.GetRole() }},
}

var migrationDifferenceColumns = output.Columns[*adminv1.MigrationDifference]{
	{Name: "vhost", Get: func(d *adminv1.MigrationDifference) any { return d.GetVhost() }},
	{Name: "kind", Get: func(d *adminv1.MigrationDifference) any { return d.GetKind() }},
	{Name: "name", Get: func(d *adminv1.MigrationDifference) any { return d.GetName() }},
	{Name: "text", Get: func(d *adminv1.MigrationDifference) any { return d.GetText() }},
	{Name: "loss", Get: func(d *adminv1.MigrationDifference) any { return d.GetLoss() }},
	{Name: "discarded", Get: func(d *adminv1.MigrationDifference) any { return d.GetDiscarded() }},
	{Name: "held", Get: func(d *adminv1.MigrationDifference) any { return d.GetHeld() }},
}

func migrationPhase(m *adminv1.Migration) string {
	if m.GetPhase() == 0 {
		return "none"
	}
	return Enum(m.GetPhase().String(), "MIGRATION_PHASE_")
}

func migrationObject(m *adminv1.Migration) output.Object {
	return output.Object{
		{Name: "phase", Value: migrationPhase(m)}, {Name: "from", Value: m.GetFrom()}, {Name: "version", Value: m.GetVersion()},
		{Name: "vhosts", Value: m.GetVhosts()}, {Name: "node", Value: m.GetNode()}, {Name: "surveyed", Value: moment(m.GetSurveyed())},
		{Name: "error", Value: m.GetError()}, {Name: "left", Value: m.GetLeft()}, {Name: "moved", Value: m.GetMoved()},
		{Name: "returned", Value: m.GetReturned()}, {Name: "here", Value: m.GetHere()}, {Name: "obstacles", Value: m.GetObstacles()},
		{Name: "warnings", Value: m.GetWarnings()}, {Name: "queues", Value: migrationQueueColumns.Objects(m.GetQueues())},
		{Name: "clients", Value: migrationClientColumns.Objects(m.GetClients())}, {Name: "back", Value: m.GetBack()},
		{Name: "failures", Value: m.GetCheck().GetFailures()},
	}
}

// prose is text for people: lines, and lists under a heading.
type prose struct{ strings.Builder }

func (p *prose) line(format string, args ...any) {
	p.WriteString(output.Clean(fmt.Sprintf(format, args...)) + "\n")
}

func (p *prose) list(heading string, items []string) {
	if len(items) == 0 {
		return
	}
	p.line("%s:", heading)
	for _, item := range items {
		p.line("  %s", item)
	}
	p.line("")
}

func (p *prose) clients(m *adminv1.Migration) {
	var items []string
	for _, k := range m.GetClients() {
		items = append(items, strings.TrimSpace(fmt.Sprintf("%-9s  %s  user '%s' in vhost '%s'  %s  %s",
			k.GetRole(), k.GetName(), k.GetUser(), k.GetVhost(), k.GetProtocol(), k.GetClient())))
	}
	p.list(fmt.Sprintf("Clients connected to RabbitMQ (%d)", m.GetClientCount()), items)
}

func (p *prose) differences(list []*adminv1.MigrationDifference, ifHeld string) {
	byHeld := make(map[bool][]string)
	for _, d := range list {
		item := fmt.Sprintf("%s '%s' in vhost '%s': %s", d.GetKind(), d.GetName(), d.GetVhost(), d.GetText())
		if d.GetLoss() != "" {
			item += "; " + d.GetLoss()
		}
		byHeld[d.GetHeld()] = append(byHeld[d.GetHeld()], item)
	}
	p.list("Settings that differ", byHeld[false])
	p.list("Settings that differ, so "+ifHeld, byHeld[true])
}

func (p *prose) print(w io.Writer) error {
	_, err := io.WriteString(w, p.String())
	return WriteProblem(err)
}

func definitionCounts(plan *adminv1.MigrationPlan) (list []string) {
	for _, kind := range slices.Sorted(maps.Keys(plan.GetDefinitions())) {
		list = append(list, fmt.Sprintf("%s: %d", kind, plan.GetDefinitions()[kind]))
	}
	return list
}

// amounts adds up a count of the queues for each virtual host.
func amounts(m *adminv1.Migration, count func(*adminv1.MigrationQueue) uint64) (list []string) {
	messages, queues := make(map[string]uint64), make(map[string]int)
	for _, q := range m.GetQueues() {
		messages[q.GetVhost()] += count(q)
		queues[q.GetVhost()]++
	}
	for _, vhost := range m.GetVhosts() {
		list = append(list, fmt.Sprintf("vhost '%s': %d messages in %d queues", vhost, messages[vhost], queues[vhost]))
	}
	return list
}

func (c *Call) showMigrationPlan(plan *adminv1.MigrationPlan, last string) error {
	m := plan.GetSource()
	var definitions output.Object
	for _, kind := range slices.Sorted(maps.Keys(plan.GetDefinitions())) {
		definitions = append(definitions, output.Member{Name: kind, Value: plan.GetDefinitions()[kind]})
	}
	if c.Format != output.Table {
		return c.Show(output.Object{{Name: "definitions", Value: definitions}, {Name: "left_out", Value: plan.GetLeftOut()},
			{Name: "notes", Value: plan.GetNotes()}, {Name: "bytes", Value: plan.GetBytes()}, {Name: "source", Value: migrationObject(m)},
			{Name: "differences", Value: migrationDifferenceColumns.Objects(plan.GetDifferences())}, {Name: "refusal", Value: plan.GetRefusal()}})
	}
	var p prose
	p.list(fmt.Sprintf("Carries over from RabbitMQ %s at %s", m.GetVersion(), m.GetFrom()), definitionCounts(plan))
	p.list("Does not carry over", plan.GetLeftOut())
	p.list("Notes", plan.GetNotes())
	p.differences(plan.GetDifferences(), "the messages stay at RabbitMQ until start or finish gets --accept-differences")
	p.clients(m)
	p.list(fmt.Sprintf("To move (about %.1f MB, without streams)", float64(plan.GetBytes())/1e6), amounts(m, (*adminv1.MigrationQueue).GetLeft))
	p.line("%s", last)
	return p.print(c.Out)
}

func (c *Call) showMigration(w io.Writer, m *adminv1.Migration) error {
	var p prose
	switch {
	case c.Format == output.JSON || c.Format == output.YAML:
		return c.ShowIn(w, migrationObject(m))
	case c.Format == output.CSV || len(c.Columns) > 0:
		return printRows(c, w, migrationQueueColumns, m.GetQueues(), 0)
	case m.GetPhase() == 0:
		p.line("There is no migration. A plan reports what one would do (%s).", shell.Help("migrate plan"))
		return p.print(w)
	}
	columns, problems := migrationQueueColumns, slices.Concat(m.GetWarnings(), m.GetCheck().GetFailures())
	if m.GetSurveyed() == nil {
		columns = columns[:storedColumns]
	}
	if len(m.GetQueues()) > 0 {
		if err := printRows(c, &p, columns, m.GetQueues(), c.width()); err != nil {
			return err
		}
		p.line("")
	}
	for _, q := range m.GetQueues() {
		if q.GetProblem() != "" {
			problems = append(problems, fmt.Sprintf("queue '%s' in vhost '%s': %s", q.GetName(), q.GetVhost(), q.GetProblem()))
		}
	}
	if m.GetError() != "" {
		problems = []string{"the counts are out of date: " + m.GetError()}
	}
	p.clients(m)
	p.list("Problems", problems)
	p.list("Waiting, because", m.GetObstacles())
	if m.GetBack() {
		p.wayBack(m)
		return p.print(w)
	}
	p.line("The migration from %s is %s: %d messages moved here, %d returned.", m.GetFrom(), migrationPhase(m), m.GetMoved(), m.GetReturned())
	if m.GetSurveyed() != nil {
		p.line("%d messages and %d clients are left at RabbitMQ. Node %s does the work.", m.GetLeft(), m.GetClientCount(), m.GetNode())
	} else if phase := m.GetPhase(); phase != adminv1.MigrationPhase_MIGRATION_PHASE_FINISHED && phase != adminv1.MigrationPhase_MIGRATION_PHASE_ABORTED {
		p.line("What is left at RabbitMQ is not known yet.")
	}
	return p.print(w)
}
