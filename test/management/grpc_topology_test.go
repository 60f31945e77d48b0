package management

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/socket"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

func declareIn(t testing.TB, conn grpc.ClientConnInterface, vhost string, names ...string) {
	t.Helper()
	for _, name := range names {
		_, err := adminv1.NewQueueServiceClient(conn).DeclareQueue(t.Context(),
			&adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: vhost, Name: name}, UseDefaults: true})
		must(t, err)
	}
}

func revisionAt(t testing.TB, n *testcluster.Node) uint64 {
	list, err := n.Admin().ListQueues(t.Context(), &adminv1.ListQueuesRequest{})
	must(t, err)
	return list.GetRevision()
}

func watchAfter(t testing.TB, conn grpc.ClientConnInterface, vhost string, revision uint64) adminv1.WatchService_WatchTopologyClient {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	stream, err := adminv1.NewWatchServiceClient(conn).WatchTopology(ctx, &adminv1.WatchTopologyRequest{Vhost: vhost, AfterRevision: revision})
	must(t, err)
	return stream
}

// endOf reads a watch to its end.
func endOf(stream adminv1.WatchService_WatchTopologyClient) error {
	return paging.Each(stream.Recv, func(*adminv1.WatchTopologyResponse) error { return nil })
}

func wantEnd(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	if status.Code(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("the watch ends with %v, want %v and %q", err, code, text)
	}
}

func applyWide(t testing.TB, n *testcluster.Node, bindings int) {
	_, err := n.Admin().ApplyDefinitions(t.Context(), &adminv1.ApplyDefinitionsRequest{Vhost: "/", Owner: "team", Prune: true, Force: true,
		Files: wideFile(bindings, 1)})
	must(t, err)
}

func TestWatchResumesOnAnyNode(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		declareIn(t, c.Nodes[0].Admin(), "/", "before")
		revision := revisionAt(t, c.Nodes[0])
		applyWide(t, c.Nodes[1], 1000)
		want := revisionAt(t, c.Nodes[1])
		for _, n := range c.Nodes {
			stream := watchAfter(t, n.Admin(), "", revision)
			changes, parts := 0, 0
			for more := true; more; parts++ {
				r, err := stream.Recv()
				must(t, err)
				changes += len(r.GetChanges())
				more = r.GetFragment()
				if more != (r.GetRevision() < want) {
					t.Fatalf("%s: part %d has revision %d, want %d only in the last one", n.Name, parts, r.GetRevision(), want)
				}
			}
			if changes != 1001 || parts < 2 {
				t.Errorf("%s sends %d changes in %d parts, want the queue and its 1,000 bindings in several", n.Name, changes, parts)
			}
		}

		lonely := watchAfter(t, c.Nodes[2].Admin(), "", want)
		c.Isolate(c.Nodes[2])
		wantEnd(t, endOf(lonely), codes.Unavailable, "try another")
	})
}

func TestWatchSaysThatItCannotResume(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.StartOne(t, func(c *config.Config) { c.Memory.Limit = 64 << 20 })
		other := testcluster.StartOne(t)
		old := revisionAt(t, n)
		wantEnd(t, endOf(watchAfter(t, n.Admin(), "", old+1000)), codes.OutOfRange, "not of this cluster")
		for _, bindings := range []int{2000, 0, 2000} {
			applyWide(t, n, bindings)
		}
		wantEnd(t, endOf(watchAfter(t, n.Admin(), "", old)), codes.OutOfRange, "is gone")
		wantEnd(t, endOf(watchAfter(t, n.Admin(), "", revisionAt(t, other))), codes.OutOfRange, "not of this cluster")
	})
}

func TestWatcherThatDoesNotReadIsEnded(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		n := c.Nodes[0]
		// Without a fixed window, the client's library would read megabytes ahead.
		conn, err := grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithStaticStreamWindowSize(64<<10),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				return c.Dial(ctx, socket.Path(n.Config.DataDir))
			}))
		must(t, err)
		defer conn.Close()
		stream := watchAfter(t, conn, "", 0)
		_, err = stream.Recv()
		must(t, err)
		const bindings = 10_000
		applyWide(t, n, bindings)
		tasks.Sleep(t.Context(), time.Minute)
		buffered := 0
		err = paging.Each(stream.Recv, func(r *adminv1.WatchTopologyResponse) error {
			if buffered += len(r.GetChanges()); buffered > bindings/3 {
				return fmt.Errorf("%d changes were kept for it", buffered)
			}
			return nil
		})
		wantEnd(t, err, codes.ResourceExhausted, "too slow")
	})
}

func TestTenantWatchesOnlyItsVHost(t *testing.T) {
	t.Parallel()
	r := start(t)
	_, err := r.host.Admin().PutVHost(t.Context(), &adminv1.PutVHostRequest{Vhost: &adminv1.VHost{Name: "own"}})
	must(t, err)
	tenant := r.user("ann", []string{"management"}, "own")
	wantEnd(t, endOf(watchAfter(t, tenant, "", 0)), codes.PermissionDenied, "monitoring")
	wantEnd(t, endOf(watchAfter(t, tenant, "/", 0)), codes.PermissionDenied, "vhost")
	revision := revisionAt(t, r.host)
	declareIn(t, r.local, "/", "secret")
	declareIn(t, r.local, "own", "mine")
	first, err := watchAfter(t, tenant, "own", revision).Recv()
	must(t, err)
	if c := first.GetChanges(); len(c) != 1 || c[0].GetQueue().GetName() != "mine" {
		t.Errorf("the tenant gets %v", c)
	}
}

func TestOrderedListsHaveFurtherPages(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		const count = 14
		for i := range count {
			n := c.Nodes[i%3]
			_, err := n.Admin().DeclareQueue(t.Context(), &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: "/", Name: fmt.Sprint("q", i),
				Durable: true, AutoDelete: i%4 == 0, Leader: n.Name}})
			must(t, err)
			conn, err := c.DialAMQP(n.URL())
			must(t, err)
			defer conn.Close()
			_, err = conn.Channel()
			must(t, err)
		}
		a := c.Nodes[1].Admin()
		for _, descending := range []bool{false, true} {
			for _, by := range []string{"name", "node", "auto_delete", "policy", "messages"} {
				pagesEqualOne(t, count, a.ListQueues, &adminv1.ListQueuesRequest{OrderBy: by, Descending: descending, Offset: 1},
					(*adminv1.ListQueuesResponse).GetQueues)
			}
			for _, by := range []string{"name", "node", "user", "vhost", "state"} {
				pagesEqualOne(t, count, a.ListConnections, &adminv1.ListConnectionsRequest{OrderBy: by, Descending: descending, Offset: 1},
					(*adminv1.ListConnectionsResponse).GetConnections)
				pagesEqualOne(t, count, a.ListChannels, &adminv1.ListChannelsRequest{OrderBy: by, Descending: descending, Offset: 1},
					(*adminv1.ListChannelsResponse).GetChannels)
			}
		}
	})
}

// pagesEqualOne compares small pages with one that has all items but the first.
func pagesEqualOne[Q paging.Request, R paging.Response, T proto.Message](t *testing.T, count int, list paging.Method[Q, R], request Q,
	items func(R) []T) {
	t.Helper()
	read := func(size uint32) (names []string) {
		for token := ""; len(names) <= count; {
			page, err := list(t.Context(), paging.At(request, size, token))
			must(t, err)
			for _, item := range items(page) {
				m := item.ProtoReflect() // a channel goes by its connection
				fields := m.Descriptor().Fields()
				names = append(names, m.Get(cmp.Or(fields.ByName("name"), fields.ByName("connection"))).String())
			}
			if token = page.GetNextPageToken(); token == "" {
				break
			}
		}
		return names
	}
	want := read(100)
	for _, size := range []uint32{1, 4, uint32(count - 1)} {
		if got := read(size); !slices.Equal(got, want) || len(got) != count-1 {
			t.Errorf("%v in pages of %d:\n got %v\nwant %v", request, size, got, want)
		}
	}
}

func TestDrainedNodeFailsReadiness(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.Start(t, 3).Nodes[1]
		health := healthv1.NewHealthClient(n.Admin())
		watch, err := health.Watch(t.Context(), &healthv1.HealthCheckRequest{Service: adminv1.ReadinessService})
		must(t, err)
		expect := func(want healthv1.HealthCheckResponse_ServingStatus) {
			t.Helper()
			watched, err := watch.Recv()
			must(t, err)
			ready, err := health.Check(t.Context(), &healthv1.HealthCheckRequest{Service: adminv1.ReadinessService})
			must(t, err)
			alive, err := health.Check(t.Context(), &healthv1.HealthCheckRequest{})
			must(t, err)
			if watched.GetStatus() != want || ready.GetStatus() != want || alive.GetStatus() != healthv1.HealthCheckResponse_SERVING {
				t.Errorf("watched %v, ready %v and alive %v, want %v", watched, ready, alive, want)
			}
		}
		expect(healthv1.HealthCheckResponse_SERVING)
		drain, err := n.Admin().DrainNode(t.Context(), &adminv1.DrainNodeRequest{})
		must(t, err)
		must(t, paging.Each(drain.Recv, func(*adminv1.DrainNodeResponse) error { return nil }))
		expect(healthv1.HealthCheckResponse_NOT_SERVING)
		_, err = n.Admin().ResumeNode(t.Context(), &adminv1.ResumeNodeRequest{})
		must(t, err)
		expect(healthv1.HealthCheckResponse_SERVING)
	})
}

func TestDeclareQueueSaysWhatItHasMade(t *testing.T) {
	t.Parallel()
	a := start(t, func(c *config.Config) { c.Queue.DefaultType = config.Quorum }).host.Admin()
	for i, c := range []struct {
		queue         *adminv1.Queue
		defaults      bool
		want, warning string
	}{
		{queue: &adminv1.Queue{}, want: "classic false", warning: "use_defaults"},
		{queue: &adminv1.Queue{}, defaults: true, want: "quorum true"},
		{queue: &adminv1.Queue{Durable: true}, want: "quorum true"},
		{queue: &adminv1.Queue{Type: "classic"}, want: "classic false"},
		{queue: &adminv1.Queue{Type: "classic"}, defaults: true, want: "classic true"},
		{queue: &adminv1.Queue{AutoDelete: true}, defaults: true, want: "classic true", warning: "auto-delete"},
	} {
		c.queue.Vhost, c.queue.Name = "/", fmt.Sprint("q", i)
		r, err := a.DeclareQueue(t.Context(), &adminv1.DeclareQueueRequest{Queue: c.queue, UseDefaults: c.defaults})
		must(t, err)
		got := fmt.Sprint(r.GetQueue().GetType(), " ", r.GetQueue().GetDurable())
		if got != c.want || !strings.Contains(r.GetWarning(), c.warning) || (r.GetWarning() == "") != (c.warning == "") {
			t.Errorf("%v, defaults %v: got %s and the warning %q, want %s and %q", c.queue, c.defaults, got, r.GetWarning(), c.want, c.warning)
		}
	}
}

// countingCodec decodes nothing, because the watchers of a benchmark stand for programs on other machines.
type countingCodec struct{ bytes *atomic.Int64 }

func (countingCodec) Name() string { return "proto" }

func (countingCodec) Marshal(v any) (mem.BufferSlice, error) {
	b, err := proto.Marshal(v.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

func (c countingCodec) Unmarshal(data mem.BufferSlice, _ any) error {
	c.bytes.Add(int64(data.Len()))
	return nil
}

// BenchmarkDeclareBesideWatchers declares durable queues one after the other. With THOROUGH=1, the node uses the disk.
func BenchmarkDeclareBesideWatchers(b *testing.B) {
	for _, watchers := range []int{0, 1000} {
		b.Run(fmt.Sprint("watchers=", watchers), func(b *testing.B) {
			r := start(b, testcluster.SyncStore)
			ctx, cancel := context.WithCancel(b.Context())
			var reading sync.WaitGroup
			defer reading.Wait()
			defer cancel()
			var received atomic.Int64
			var conn *grpc.ClientConn
			for i := range watchers {
				if i%100 == 0 {
					conn = r.tcp("guest", "guest")
				}
				stream, err := adminv1.NewWatchServiceClient(conn).WatchTopology(ctx, &adminv1.WatchTopologyRequest{}, grpc.ForceCodecV2(countingCodec{&received}))
				must(b, err)
				_, err = stream.Recv()
				must(b, err)
				reading.Go(func() {
					if err := endOf(stream); ctx.Err() == nil {
						b.Error(err)
					}
				})
			}
			for i := 0; b.Loop(); i++ {
				declareIn(b, r.local, "/", fmt.Sprint("orders.region-", i))
			}
			b.ReportMetric(float64(received.Load())/float64(b.N), "watched-B/op")
		})
	}
}
