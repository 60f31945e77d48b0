package management

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// mirror keeps a copy of the topology as the comment of WatchTopology says.
type mirror struct {
	nodes []*testcluster.Node
	rand  *rand.Rand

	mu             sync.Mutex
	objects        map[string]string // by identity; the values are what else an export shows
	revision       uint64
	lists, resumes int
}

// run follows the nodes in random order until ctx ends.
func (m *mirror) run(ctx context.Context) {
	for listed := false; tasks.Sleep(ctx, 200*time.Millisecond); {
		admin := m.nodes[m.rand.IntN(len(m.nodes))].Admin()
		if !listed {
			listed = m.list(ctx, admin) == nil
			continue // the watch may go to another node
		}
		// A short life makes it resume often, also in the middle of a large change.
		watching, cancel := context.WithTimeout(ctx, time.Duration(m.rand.IntN(8000))*time.Millisecond)
		listed = status.Code(m.watch(watching, admin)) != codes.OutOfRange
		cancel()
	}
}

// listInto reads small pages slowly, so that changes fall between them.
func listInto[Q paging.Request, R interface {
	paging.Response
	GetRevision() uint64
}](ctx context.Context, lowest *uint64, list paging.Method[Q, R], request Q, put func(R)) error {
	for token := ""; ; {
		page, err := list(ctx, paging.At(request, 25, token))
		if err != nil {
			return err
		}
		put(page)
		*lowest, token = min(*lowest, page.GetRevision()), page.GetNextPageToken()
		if token == "" || !tasks.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (m *mirror) list(ctx context.Context, a *testcluster.Admin) error {
	objects, lowest := map[string]string{}, uint64(math.MaxUint64)
	for _, err := range []error{
		listInto(ctx, &lowest, a.ListVHosts, new(adminv1.ListVHostsRequest), func(r *adminv1.ListVHostsResponse) { putAll(objects, r.GetVhosts()) }),
		listInto(ctx, &lowest, a.ListExchanges, new(adminv1.ListExchangesRequest), func(r *adminv1.ListExchangesResponse) { putAll(objects, r.GetExchanges()) }),
		listInto(ctx, &lowest, a.ListQueues, new(adminv1.ListQueuesRequest), func(r *adminv1.ListQueuesResponse) { putAll(objects, r.GetQueues()) }),
		listInto(ctx, &lowest, a.ListBindings, new(adminv1.ListBindingsRequest), func(r *adminv1.ListBindingsResponse) { putAll(objects, r.GetBindings()) }),
		listInto(ctx, &lowest, a.ListPolicies, new(adminv1.ListPoliciesRequest), func(r *adminv1.ListPoliciesResponse) { putAll(objects, r.GetPolicies()) }),
	} {
		if err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects, m.revision = objects, lowest
	m.lists++
	return nil
}

func putAll[T any](objects map[string]string, list []T) {
	for _, o := range list {
		id, rest := mirrored(o)
		objects[id] = rest
	}
}

func (m *mirror) watch(ctx context.Context, a *testcluster.Admin) error {
	stream, err := a.WatchTopology(ctx, &adminv1.WatchTopologyRequest{AfterRevision: m.revision})
	if err != nil {
		return err
	}
	first := true
	return paging.Each(stream.Recv, func(r *adminv1.WatchTopologyResponse) error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if first {
			m.resumes++
		}
		first, m.revision = false, r.GetRevision()
		for _, c := range r.GetChanges() {
			object := c.ProtoReflect().Get(c.ProtoReflect().WhichOneof(c.ProtoReflect().Descriptor().Oneofs().Get(0)))
			id, rest := mirrored(object.Message().Interface())
			m.objects[id] = rest
			if c.GetDeleted() {
				delete(m.objects, id)
			}
		}
		return nil
	})
}

// mirrored returns the identity and the rest of an object. The tests use only x-max-length as an argument.
func mirrored(object any) (id, rest string) {
	switch o := object.(type) {
	case *adminv1.VHost:
		return "vhosts " + o.GetName(), o.GetDescription()
	case *adminv1.Exchange:
		return fmt.Sprint("exchanges ", o.GetVhost(), " ", o.GetName()), o.GetType()
	case *adminv1.Queue:
		return fmt.Sprint("queues ", o.GetVhost(), " ", o.GetName()), fmt.Sprint(o.GetType(), " ", o.GetArguments()["x-max-length"].GetIntValue())
	case *adminv1.Binding:
		return strings.Join([]string{"bindings", o.GetVhost(), o.GetSource(), o.GetDestination(), o.GetRoutingKey()}, " "), ""
	case *adminv1.Policy:
		return fmt.Sprint("policies ", o.GetVhost(), " ", o.GetName()), fmt.Sprint(o.GetPriority())
	}
	panic(object)
}

// exported returns an export in the form of mirror.objects.
func exported(ctx context.Context, a *testcluster.Admin) (map[string]string, error) {
	r, err := a.ExportDefinitions(ctx, &adminv1.ExportDefinitionsRequest{AllFields: true})
	if err != nil {
		return nil, err
	}
	var file struct {
		VHosts []struct {
			Name     string
			Metadata struct{ Description string }
		}
		Queues []struct {
			VHost, Name string
			Arguments   struct {
				Type   string `json:"x-queue-type"`
				Length int    `json:"x-max-length"`
			}
		}
		Exchanges []struct{ VHost, Name, Type string }
		Bindings  []struct {
			VHost, Source, Destination string
			Key                        string `json:"routing_key"`
		}
		Policies []struct {
			VHost, Name string
			Priority    int
		}
	}
	if err := json.Unmarshal(r.GetDefinitions(), &file); err != nil {
		return nil, err
	}
	objects := map[string]string{}
	for _, v := range file.VHosts {
		objects["vhosts "+v.Name] = v.Metadata.Description
		objects["exchanges "+v.Name+" "] = "direct" // only lists have the default exchange
	}
	for _, x := range file.Exchanges {
		objects["exchanges "+x.VHost+" "+x.Name] = x.Type
	}
	for _, q := range file.Queues {
		objects["queues "+q.VHost+" "+q.Name] = fmt.Sprint(cmp.Or(q.Arguments.Type, "classic"), " ", q.Arguments.Length)
	}
	for _, b := range file.Bindings {
		objects[strings.Join([]string{"bindings", b.VHost, b.Source, b.Destination, b.Key}, " ")] = ""
	}
	for _, p := range file.Policies {
		objects["policies "+p.VHost+" "+p.Name] = fmt.Sprint(p.Priority)
	}
	return objects, nil
}

// differences names the objects in which m and an export differ.
func (m *mirror) differences(export map[string]string) (list []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ids := slices.Concat(slices.Collect(maps.Keys(export)), slices.Collect(maps.Keys(m.objects)))
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		got, has := m.objects[id]
		want, should := export[id]
		builtIn := strings.HasPrefix(id, "exchanges") && strings.Contains(id, " amq.")
		if _, inVHost := export["vhosts "+strings.Fields(id)[1]]; builtIn && inVHost {
			continue
		}
		if has != should || got != want {
			list = append(list, fmt.Sprintf("%s: got %v %q, want %v %q", id, has, got, should, want))
		}
	}
	return list
}

// changeAtRandom asks for one change. Many fail, because their objects are missing or their node is down.
func changeAtRandom(ctx context.Context, r *rand.Rand, c *testcluster.Cluster, names []string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	node := c.Nodes[r.IntN(len(c.Nodes))]
	a, other := node.Admin(), names[0]
	vhost, queue, exchange := []string{"/", "/", other}[r.IntN(3)], names[r.IntN(len(names))], names[r.IntN(3)]
	kind := []string{"classic", "quorum"}[r.IntN(2)]
	binding := &adminv1.Binding{Vhost: vhost, Source: exchange, Destination: queue, RoutingKey: names[r.IntN(3)]}
	switch r.IntN(20) {
	case 0, 1:
		_, err = a.PutVHost(ctx, &adminv1.PutVHostRequest{Vhost: &adminv1.VHost{Name: other, Description: fmt.Sprint("d", r.IntN(9))}})
	case 2:
		_, err = a.DeleteVHost(ctx, &adminv1.DeleteVHostRequest{Name: other})
	case 3, 4:
		_, err = a.DeclareExchange(ctx, &adminv1.DeclareExchangeRequest{Exchange: &adminv1.Exchange{Vhost: vhost, Name: exchange, Type: "topic", Durable: true}})
	case 5:
		_, err = a.DeleteExchange(ctx, &adminv1.DeleteExchangeRequest{Vhost: vhost, Name: exchange})
	case 6, 7, 8:
		_, err = a.DeclareQueue(ctx, &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: vhost, Name: queue, Type: kind}, UseDefaults: true})
	case 9: // it goes with its node
		_, err = a.DeclareQueue(ctx, &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: vhost, Name: queue}})
	case 10:
		_, err = a.DeleteQueue(ctx, &adminv1.DeleteQueueRequest{Vhost: vhost, Name: queue})
	case 11, 12, 13:
		_, err = a.DeclareBinding(ctx, &adminv1.DeclareBindingRequest{Binding: binding})
	case 14:
		_, err = a.DeleteBinding(ctx, &adminv1.DeleteBindingRequest{Binding: binding})
	case 15:
		_, err = a.PutPolicy(ctx, &adminv1.PutPolicyRequest{Policy: &adminv1.Policy{Vhost: vhost, Name: exchange, Pattern: regexp.QuoteMeta(queue),
			Priority: r.Int32N(9), Definition: `{"undo": "1h"}`}})
	case 16:
		_, err = a.DeletePolicy(ctx, &adminv1.DeletePolicyRequest{Vhost: vhost, Name: exchange})
	case 17:
		_, err = a.MoveQueue(ctx, &adminv1.MoveQueueRequest{Vhost: vhost, Name: queue, Node: node.Name})
	case 18:
		_, err = a.ConvertQueue(ctx, &adminv1.ConvertQueueRequest{Vhost: vhost, Name: queue, Type: kind})
	case 19:
		_, err = a.ApplyDefinitions(ctx, &adminv1.ApplyDefinitionsRequest{Vhost: vhost, Owner: "team", Alter: true, Prune: true, Force: true,
			Files: wideFile(r.IntN(600), 1+r.IntN(9))})
	}
	return err
}

// wideFile returns the definitions of a queue with so many bindings.
func wideFile(bindings, length int) []*adminv1.DefinitionFile {
	list := make([]string, bindings)
	for i := range list {
		list[i] = fmt.Sprintf(`{"source": "amq.topic", "destination": "wide", "destination_type": "queue", "routing_key": "a-key-of-some-length-%d"}`, i)
	}
	content := fmt.Appendf(nil, `{"queues": [{"name": "wide", "durable": true, "arguments": {"x-max-length": %d}}], "bindings": [%s]}`,
		length, strings.Join(list, ","))
	return []*adminv1.DefinitionFile{{Name: "wide.json", Content: content}}
}

// TestMirrorEqualsAnExport follows the topology through random changes and faults. With short logs, nodes
// catch up by snapshots and may lose their history.
func TestMirrorEqualsAnExport(t *testing.T) {
	testwait.Long(t)
	for name, commands := range map[string]int{"usual logs": 0, "short logs": 4} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, func(c *config.Config) { c.Machine.ShortLogs.Commands = commands })
				mirrorThroughFaults(t, c, testwait.Rand(t), commands != 0)
			})
		})
	}
}

func mirrorThroughFaults(t *testing.T, c *testcluster.Cluster, r *rand.Rand, losesHistory bool) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	// The mirror joins names with spaces, and the second vhost must not be the first.
	names := testawkward.New(r).Names(12, testawkward.NotEmpty, testawkward.UTF8, testawkward.NoControls, testawkward.Without(" "), func(name string) bool { return name != "/" })
	var mirrors []*mirror
	for round := range 8 {
		m := &mirror{nodes: c.Nodes, rand: rand.New(rand.NewPCG(r.Uint64(), 0))}
		mirrors = append(mirrors, m)
		running.Go(func() { m.run(ctx) })
		victim := c.Nodes[r.IntN(3)]
		for step := range 40 {
			if err := changeAtRandom(ctx, r, c, names); status.Code(err) == codes.InvalidArgument {
				t.Log(err)
			}
			tasks.Sleep(ctx, 100*time.Millisecond)
			if step != 15 {
				continue
			}
			switch round % 4 {
			case 0:
				victim.Kill()
			case 1:
				_, _ = victim.Admin().TransferLeader(ctx, &adminv1.TransferLeaderRequest{Node: victim.Name}) // it may lead already
			case 2:
				c.Isolate(victim)
			case 3:
				must(t, victim.Stop())
			}
		}
		c.Heal()
		if !victim.Running() {
			must(t, victim.Start())
		}
		c.AwaitLinks()
		var wrong []string
		for range 60 {
			tasks.Sleep(ctx, time.Second)
			export, err := exported(ctx, victim.Admin())
			wrong = nil
			if err != nil {
				wrong = append(wrong, err.Error())
			}
			for _, m := range mirrors {
				wrong = append(wrong, m.differences(export)...)
			}
			if len(wrong) == 0 {
				break
			}
		}
		if len(wrong) > 0 {
			t.Fatalf("round %d has %d differences, such as\n%s", round, len(wrong), strings.Join(wrong[:min(len(wrong), 10)], "\n"))
		}
	}
	cancel()
	running.Wait()
	lists, resumes := 0, 0
	for _, m := range mirrors {
		lists, resumes = lists+m.lists, resumes+m.resumes
	}
	t.Logf("%d lists and %d watches, with %d objects at the end", lists, resumes, len(mirrors[0].objects))
	if resumes < 3*lists && !losesHistory {
		t.Error("the mirrors list again instead of resuming")
	}
}
