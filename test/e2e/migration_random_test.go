//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// randomKey is a policy key of the random sets.
type randomKey struct {
	name     string
	kinds    string // the objects on whose messages it acts
	operator bool
	only     testrabbit.Version
	values   []any
}

var randomKeys = []randomKey{
	{"message-ttl", "classic quorum", true, "", []any{1e6, 2e6, 3e6}},
	{"expires", "classic quorum", true, "", []any{7e6, 8e6, 9e6}},
	{"max-length", "classic quorum", true, "", []any{10, 20, 30}},
	{"max-length-bytes", "classic quorum stream", true, "", []any{1e6, 2e6, 3e6}},
	{"delivery-limit", "quorum", true, testrabbit.V3, []any{3, 20, 50}},
	{"delivery-limit", "quorum", true, testrabbit.V4, []any{-1, 3, 50}},
	{"overflow", "classic quorum", false, testrabbit.V3, []any{"drop-head", "reject-publish", "reject-publish-dlx"}},
	{"overflow", "classic quorum", true, testrabbit.V4, []any{"drop-head", "reject-publish", "reject-publish-dlx"}},
	{"dead-letter-exchange", "classic quorum", false, "", []any{"", "amq.fanout"}},
	{"dead-letter-routing-key", "classic quorum", false, "", []any{"a.0", "nowhere"}},
	{"dead-letter-strategy", "quorum", false, "", []any{"at-most-once", "at-least-once"}},
	{"consumer-timeout", "classic quorum", false, testrabbit.V4, []any{1e6, 2e6}},
	{"max-age", "stream", false, "", []any{"1D", "7D"}},
	{"alternate-exchange", "exchange", false, "", []any{"amq.fanout", "amq.topic"}},
	{"queue-mode", "", false, "", []any{"lazy"}},
	{"queue-leader-locator", "", false, "", []any{"balanced"}},
	{"max-in-memory-length", "", true, "", []any{5}},
	{"target-group-size", "", true, testrabbit.V4, []any{1}},
	{"ha-mode", "", false, testrabbit.V3, []any{"all"}},
}

func (k randomKey) argument() string {
	if k.kinds == "exchange" {
		return k.name
	}
	return "x-" + k.name
}

// randomSets fills the vhosts of a RabbitMQ, and compares them after their migration.
type randomSets struct {
	*migration
	random  *rand.Rand
	version testrabbit.Version
	keys    []randomKey
}

// migratedObject has the fields by which a plan names a queue or exchange.
type migratedObject struct{ VHost, Kind, Name string }

// TestMigrationOfRandomPolicies checks that each queue and exchange has the same settings after a
// migration, unless the plan names it.
func TestMigrationOfRandomPolicies(t *testing.T) {
	const sets = 50
	t.Logf("seed %d (repeat with -args -seed %d)", *seed, *seed)
	eachRabbit(t, testrabbit.Options{Version: testrabbit.V4}, func(m *migration) {
		var overview struct {
			Version testrabbit.Version `json:"rabbitmq_version"`
		}
		m.old.API(m.t, "GET", "overview", nil, &overview)
		r := &randomSets{migration: m, random: rand.New(rand.NewPCG(*seed, 0)), version: overview.Version}
		r.keys = slices.DeleteFunc(slices.Clone(randomKeys), func(k randomKey) bool { return k.only != "" && k.only != r.version })
		var vhosts [2][]string
		for i := range sets {
			vhost := fmt.Sprint("set", i)
			if i%5 == 0 {
				vhost = fmt.Sprint("used", i)
				r.useHere(vhost)
			}
			r.fill(vhost)
			vhosts[i%2] = append(vhosts[i%2], vhost)
		}
		want := r.atRabbit()
		named := r.migrate("--vhosts", strings.Join(vhosts[0], ","))
		maps.Copy(named, r.migrate("--vhosts", strings.Join(vhosts[1], ","), "--quorum", "all"))
		m.run("migrate", "finish", "--accept-differences", "--wait", "5m")
		r.compare(want, named)
	})
}

func (r *randomSets) oneOf(list ...string) string { return list[r.random.IntN(len(list))] }

// draw returns up to n of the keys that fit, with random values.
func (r *randomSets) draw(n int, fits func(randomKey) bool, name func(randomKey) string) map[string]any {
	drawn := map[string]any{}
	for _, i := range r.random.Perm(len(r.keys)) {
		if k := r.keys[i]; len(drawn) < n && fits(k) {
			drawn[name(k)] = k.values[r.random.IntN(len(k.values))]
		}
	}
	return drawn
}

// useHere creates a vhost at brokerd that has rules of its own.
func (r *randomSets) useHere(vhost string) {
	r.run("vhosts", "add", vhost)
	r.run("vhosts", "set", vhost, "--merge-policies="+r.oneOf("true", "false"), "--default-queue-type", r.oneOf("classic", "quorum"))
	r.run("policies", "set", "own", "^a", r.oneOf(`{"max-length":15}`, `{"history":"1h"}`), "--vhost", vhost,
		"--priority", r.oneOf("0", "5"), "--operator="+r.oneOf("true", "false"))
}

func (r *randomSets) fill(vhost string) {
	r.old.AddVHost(r.t, vhost)
	targets := []string{"all", "all", "queues", "queues", "exchanges"}
	if r.version == testrabbit.V4 {
		targets = append(targets, "classic_queues", "quorum_queues", "streams")
	}
	for i := range 2 + r.random.IntN(6) {
		list := r.oneOf("policies", "policies", "operator-policies")
		definition := r.draw(1+r.random.IntN(4), func(k randomKey) bool { return k.operator || list == "policies" }, func(k randomKey) string { return k.name })
		r.old.API(r.t, "PUT", fmt.Sprintf("%s/%s/p%d", list, vhost, i), map[string]any{"definition": definition,
			"pattern": r.oneOf(".*", ".*", `^a\.`, "^b", "[0246]$"), "apply-to": r.oneOf(targets...), "priority": r.random.IntN(3)}, nil)
	}
	for i, kind := range []string{"classic", "classic", "classic", "quorum", r.oneOf("quorum", "stream"), "exchange", "exchange"} {
		args := r.draw(r.random.IntN(3), func(k randomKey) bool { return strings.Contains(k.kinds, kind) }, randomKey.argument)
		if args["x-dead-letter-exchange"] == nil {
			delete(args, "x-dead-letter-routing-key")
		}
		path := fmt.Sprintf("%s/%s.%d", vhost, r.oneOf("a", "b"), i)
		if kind == "exchange" {
			r.old.API(r.t, "PUT", "exchanges/"+path, map[string]any{"type": "direct", "durable": true, "arguments": args}, nil)
			continue
		}
		if kind != "classic" {
			args["x-queue-type"] = kind
		}
		r.old.API(r.t, "PUT", "queues/"+path, map[string]any{"durable": true, "arguments": args}, nil)
	}
}

// atRabbit returns the settings of the declared objects. It reads the statistics, which the migration
// cannot wait for, and shares no code with it.
func (r *randomSets) atRabbit() map[migratedObject]map[string]any {
	type row struct {
		VHost, Name, Type, Policy string
		Arguments, Definition     map[string]any
		Effective                 any `json:"effective_policy_definition"`
	}
	var queues, exchanges []row
	r.until("RabbitMQ reports the policies of all queues", func() bool {
		queues = nil
		r.old.API(r.t, "GET", "queues?columns=vhost,name,type,arguments,effective_policy_definition", nil, &queues)
		return !slices.ContainsFunc(queues, func(q row) bool { return q.Effective == nil })
	})
	all := map[migratedObject]map[string]any{}
	for _, q := range queues {
		effective, _ := q.Effective.(map[string]any) // an empty one may be a list
		all[migratedObject{q.VHost, "queue", q.Name}] = r.combine(q.Type, q.Arguments, effective)
	}
	r.old.API(r.t, "GET", "exchanges", nil, &exchanges)
	for _, x := range slices.DeleteFunc(exchanges, func(x row) bool { return x.Name == "" || strings.HasPrefix(x.Name, "amq.") }) {
		var policy row
		if x.Policy != "" {
			r.old.API(r.t, "GET", "policies/"+x.VHost+"/"+x.Policy, nil, &policy)
		}
		all[migratedObject{x.VHost, "exchange", x.Name}] = r.combine("exchange", x.Arguments, policy.Definition)
	}
	return all
}

// combine applies RabbitMQ's precedence between arguments and policies.
func (r *randomSets) combine(kind string, args, effective map[string]any) map[string]any {
	set := map[string]any{}
	if kind == "quorum" && r.version == testrabbit.V4 {
		set["delivery-limit"] = 20.0
	}
	for _, k := range r.keys {
		arg, given := args[k.argument()], effective[k.name]
		a, number := arg.(float64)
		g, _ := given.(float64)
		policyFirst := kind == "stream" || (kind == "quorum" && (k.name == "overflow" || (k.name == "expires" && r.version == testrabbit.V3)))
		switch {
		case !strings.Contains(k.kinds, kind), arg == nil && given == nil:
		case arg == nil, given != nil && policyFirst:
			set[k.name] = given
		case given == nil, !number:
			set[k.name] = arg
		case a < 0 || g < 0:
			set[k.name] = max(a, g)
		default:
			set[k.name] = min(a, g)
		}
	}
	if kind == "quorum" && set["overflow"] == "reject-publish-dlx" {
		delete(set, "overflow")
	}
	return r.withEffect(set)
}

// withEffect removes the keys that do nothing to messages.
func (r *randomSets) withEffect(set map[string]any) map[string]any {
	maps.DeleteFunc(set, func(key string, v any) bool {
		switch {
		case v == -1.0, v == "drop-head", v == "at-most-once", v == "at-least-once" && set["overflow"] != "reject-publish":
			return true
		case strings.HasPrefix(key, "dead-letter-"):
			return set["dead-letter-exchange"] == nil
		}
		return !slices.ContainsFunc(r.keys, func(k randomKey) bool { return k.name == key && k.kinds != "" })
	})
	return set
}

// migrate plans and starts a migration, and returns the differences that both name.
func (r *randomSets) migrate(flags ...string) map[migratedObject]string {
	differences := func(verb string) map[migratedObject]string {
		var plan struct {
			Differences []struct {
				migratedObject
				Text string
			}
		}
		out := r.run(append([]string{"migrate", verb, "--from", r.from, "-o", "json"}, flags...)...)
		testmust.Succeed(r.t, json.Unmarshal([]byte(out), &plan))
		named := map[migratedObject]string{}
		for _, d := range plan.Differences {
			named[d.migratedObject] = d.Text
		}
		return named
	}
	planned := differences("plan")
	if started := differences("start"); !maps.Equal(planned, started) {
		r.t.Errorf("plan names %v, and start %v", planned, started)
	}
	return planned
}

func (r *randomSets) atBrokerd(policies adminv1.PolicyServiceClient, o migratedObject) (set map[string]any, overridden bool) {
	request := &adminv1.GetEffectiveSettingsRequest{Vhost: o.VHost, Target: &adminv1.GetEffectiveSettingsRequest_Queue{Queue: o.Name}}
	if o.Kind == "exchange" {
		request.Target = &adminv1.GetEffectiveSettingsRequest_Exchange{Exchange: o.Name}
	}
	answer, err := policies.GetEffectiveSettings(r.t.Context(), request)
	testmust.Succeed(r.t, err)
	// That default is a setting of the node at both brokers.
	defaults := slices.DeleteFunc(answer.GetDefaults(), func(s *adminv1.EffectiveSetting) bool { return s.GetKey() == "consumer-timeout" })
	set = map[string]any{}
	for _, s := range append(defaults, answer.GetSettings()...) {
		if s.GetIgnored() == "" {
			var v any
			testmust.Succeed(r.t, json.Unmarshal([]byte(s.GetValue()), &v))
			set[s.GetKey()] = v
		}
	}
	return r.withEffect(set), strings.Contains(answer.GetPolicy()+answer.GetOperatorPolicy(), "brokerd.migration.")
}

func (r *randomSets) compare(all map[migratedObject]map[string]any, named map[migratedObject]string) {
	conn, done := r.nodes[0].administrator()
	defer done()
	var equal, kept, differing int
	for o, want := range all {
		got, overridden := r.atBrokerd(adminv1.NewPolicyServiceClient(conn), o)
		same := maps.Equal(got, want)
		// No policy can raise the x-expires of a quorum queue here, as it does in RabbitMQ 3.
		unavoidable := strings.HasPrefix(o.VHost, "used") || (r.version == testrabbit.V3 && strings.HasPrefix(named[o], "expires"))
		switch {
		case same != (named[o] == ""), !same && !unavoidable:
			r.t.Errorf("%v has %v, and had %v at RabbitMQ; the plan says %q", o, got, want, named[o])
		case !same:
			differing++
		case overridden:
			kept++
		default:
			equal++
		}
	}
	r.t.Logf("%d objects: %d equal by the import, %d equal by an added policy, %d named", len(all), equal, kept, differing)
}

// trafficQueue is a queue of TestMigrationOfRandomTraffic. Its jobs have equal bodies and no IDs.
type trafficQueue struct {
	name       string
	args       amqp.Table
	expiration string // of each job
	large      bool   // some jobs are
	polls      bool   // its workers use basic.get
	// stays and moves say whether it has a worker at RabbitMQ and at brokerd.
	stays, moves bool
	held         int // jobs that brokerd has before the start
}

// randomJobs records the jobs of all queues.
type randomJobs struct {
	*migration
	random *rand.Rand

	mu   sync.Mutex
	sent map[string]amqp.Publishing
	done map[string]int
}

// TestMigrationOfRandomTraffic checks that each job is done or dead-lettered exactly once, with its own
// properties.
func TestMigrationOfRandomTraffic(t *testing.T) {
	t.Logf("seed %d (repeat with -args -seed %d)", *seed, *seed)
	eachRabbit(t, testrabbit.Options{Version: testrabbit.V4}, func(m *migration) {
		tr := &randomJobs{migration: m, random: rand.New(rand.NewPCG(*seed, 1)), sent: map[string]amqp.Publishing{}, done: map[string]int{}}
		old, moved, queues := m.there(), m.here(), tr.drawQueues(size(12, 30))
		old.declare("expired", nil)
		moved.declare("expired", nil)
		for _, q := range queues {
			old.declare(q.name, q.args)
			tr.send(old, q, 100)
			if q.held > 0 {
				moved.declare(q.name, q.args)
				tr.send(moved, q, q.held)
			}
		}
		m.run("migrate", "start", "--from", m.from, "--prefetch", fmt.Sprint(1<<(2+tr.random.IntN(7))))
		stopOld := tr.startWorkers(m.there, slices.DeleteFunc(slices.Clone(queues), func(q trafficQueue) bool { return !q.stays }))
		stopNew := tr.startWorkers(m.here, slices.DeleteFunc(slices.Clone(queues), func(q trafficQueue) bool { return !q.moves }))
		for range 5 * len(queues) {
			at := []*migrationClient{old, old, moved}[tr.random.IntN(3)]
			tr.send(at, queues[tr.random.IntN(len(queues))], 20)
		}
		tr.await(func(job string) bool {
			return slices.ContainsFunc(queues, func(q trafficQueue) bool {
				return (q.stays || q.moves) && !q.expires() && strings.HasPrefix(job, q.name+" ")
			})
		})
		stopOld()
		old.close()
		m.run("migrate", "finish", "--wait", "2m")
		stopNew()
		stop := tr.startWorkers(m.here, append(queues, trafficQueue{name: "expired"}))
		tr.await(func(string) bool { return true })
		m.until("all queues are empty", func() bool {
			return strings.Trim(m.run("queues", "list", "--columns", "messages", "--no-headers"), "0 \n") == ""
		})
		stop()
		for job, times := range tr.done {
			if times != 1 {
				m.t.Errorf("job %s was done %d times", job, times)
			}
		}
		m.t.Logf("%d jobs, %d moved, %d returned", len(tr.sent), m.status().Moved, m.status().Returned)
	})
}

func (q trafficQueue) expires() bool { return q.expiration != "" || q.args["x-message-ttl"] != nil }

// drawQueues gives each trait to the same share of the queues with every seed.
func (tr *randomJobs) drawQueues(n int) []trafficQueue {
	queues := make([]trafficQueue, n)
	for i := range queues {
		queues[i] = trafficQueue{name: fmt.Sprint("q", i), args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "expired"}}
	}
	give := func(count int, trait func(*trafficQueue)) {
		for _, i := range tr.random.Perm(n)[:count] {
			trait(&queues[i])
		}
	}
	give(n/2, func(q *trafficQueue) { q.args["x-queue-type"] = "quorum" })
	give(n/4, func(q *trafficQueue) { q.args["x-message-ttl"] = 20 + tr.random.IntN(3000) })
	give(n/6, func(q *trafficQueue) { q.expiration = fmt.Sprint(20 + tr.random.IntN(3000)) })
	give(n/6, func(q *trafficQueue) { q.large = true })
	give(n/3, func(q *trafficQueue) { q.polls = true })
	give(n/2, func(q *trafficQueue) { q.stays = true })
	give(3*n/4, func(q *trafficQueue) { q.moves = true })
	give(n/3, func(q *trafficQueue) { q.held = 1 + tr.random.IntN(100) })
	return queues
}

var largeBody = make([]byte, 3<<20)

// send publishes jobs that differ only in a header and in the properties that follow from it.
func (tr *randomJobs) send(c *migrationClient, q trafficQueue, n int) {
	var confirms []*amqp.DeferredConfirmation
	for range n {
		tr.mu.Lock()
		job := fmt.Sprint(q.name, " ", len(tr.sent))
		p := amqp.Publishing{Body: []byte("same"), DeliveryMode: amqp.Persistent, Expiration: q.expiration, ReplyTo: job, Headers: amqp.Table{"x-job": job}}
		if q.large && tr.random.IntN(40) == 0 {
			p.Body = largeBody
		}
		if tr.random.IntN(10) == 0 {
			p.Headers["nested"] = amqp.Table{"job": job}
		}
		tr.sent[job] = p
		tr.mu.Unlock()
		confirm, err := c.PublishWithDeferredConfirm("", q.name, false, false, p)
		c.ok(err)
		confirms = append(confirms, confirm)
	}
	if slices.ContainsFunc(confirms, func(d *amqp.DeferredConfirmation) bool { return !d.Wait() }) {
		tr.t.Fatalf("a job for %s was refused", q.name)
	}
}

// startWorkers gives each queue a worker. stop lets them finish the jobs that they have.
func (tr *randomJobs) startWorkers(connect func() *migrationClient, queues []trafficQueue) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	for _, q := range queues {
		c := connect()
		c.ok(c.Qos(5, 0, false))
		workers.Go(func() {
			defer c.close()
			defer c.Close() // waits until the broker has the acknowledgements
			if err := tr.work(ctx, c, q); err != nil {
				tr.t.Errorf("the worker of %s: %v", q.name, err)
			}
		})
	}
	stop = func() { cancel(); workers.Wait() }
	tr.t.Cleanup(stop)
	return stop
}

func (tr *randomJobs) work(ctx context.Context, c *migrationClient, q trafficQueue) error {
	if !q.polls {
		deliveries, err := c.Consume(q.name, "worker", false, false, false, false, nil)
		if err != nil {
			return err
		}
		defer context.AfterFunc(ctx, func() { _ = c.Cancel("worker", false) })() // an error also closes deliveries
		for d := range deliveries {
			tr.do(d)
		}
		return nil
	}
	for ctx.Err() == nil {
		d, ok, err := c.Get(q.name, false)
		if err != nil {
			return err
		} else if ok {
			tr.do(d)
		} else {
			tasks.Sleep(ctx, 100*time.Millisecond) // sets the rate of the polls
		}
	}
	return nil
}

func (tr *randomJobs) do(d amqp.Delivery) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	job, _ := d.Headers["x-job"].(string)
	want := tr.sent[job]
	if d.ReplyTo != job || len(d.Body) != len(want.Body) || !reflect.DeepEqual(d.Headers["nested"], want.Headers["nested"]) {
		tr.t.Errorf("job %s has %d bytes, reply_to %q and the headers %v", job, len(d.Body), d.ReplyTo, d.Headers)
	}
	tr.done[job]++
	if err := d.Ack(false); err != nil {
		tr.t.Errorf("job %s: %v", job, err)
	}
}

// await waits until the wanted jobs are done.
func (tr *randomJobs) await(wanted func(job string) bool) {
	tr.t.Helper()
	var missing []string
	defer func() {
		if len(missing) > 0 {
			tr.t.Logf("%d jobs are missing, such as %q", len(missing), missing[:min(len(missing), 10)])
		}
	}()
	tr.until("the jobs are done", func() bool {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		missing = slices.DeleteFunc(slices.Sorted(maps.Keys(tr.sent)), func(job string) bool { return tr.done[job] > 0 || !wanted(job) })
		return len(missing) == 0
	})
}
