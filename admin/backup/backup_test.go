package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// fakeNode has queues, each with the messages of offsets 1 to 3. The second cannot be read while it
// is damaged.
type fakeNode struct {
	adminv1.UnimplementedBackupServiceServer
	names   []string
	damaged bool
	asked   []*adminv1.SaveQueueRequest
}

func (n *fakeNode) ListBackup(_ *adminv1.ListBackupRequest, stream grpc.ServerStreamingServer[adminv1.ListBackupResponse]) error {
	list := &adminv1.ListBackupResponse{Definitions: []byte("{}")}
	for i, name := range n.names {
		list.Queues = append(list.Queues, &adminv1.BackupQueue{Id: uint64(i) + 1, Vhost: "/", Name: name})
	}
	return stream.Send(list)
}

func (n *fakeNode) SaveQueue(r *adminv1.SaveQueueRequest, stream grpc.ServerStreamingServer[adminv1.SaveQueueResponse]) error {
	n.asked = append(n.asked, r)
	end := &adminv1.SavedQueue{Moment: timestamppb.Now(), Next: []uint64{4}, Epoch: "one", Partial: len(r.GetFrom()) > 0}
	var blocks []byte
	var present Present
	for offset := uint64(1); offset <= 3; offset++ {
		// What was read before is not looked at again, and counts as there.
		if n.damaged && offset == 2 && !end.GetPartial() {
			end.Lost++
			continue
		}
		present.Add(Run{First: offset, Last: offset})
		if !end.GetPartial() {
			blocks = append(blocks, stored(offset)...)
		}
	}
	end.Messages = present.Messages
	return stream.Send(&adminv1.SaveQueueResponse{Blocks: blocks, Present: present.Data, End: end})
}

// stored returns a block with one message.
func stored(offset uint64) []byte {
	var b block.Block
	b.Append(&block.Record{Body: []byte("body")})
	return block.AppendStored(nil, block.Header{Base: offset, Count: 1}, b.Records)
}

// olderCluster does not name its behaviour.
type olderCluster struct {
	adminv1.UnimplementedClusterServiceServer
}

func (olderCluster) GetClusterStatus(context.Context, *adminv1.GetClusterStatusRequest) (*adminv1.GetClusterStatusResponse, error) {
	return &adminv1.GetClusterStatusResponse{}, nil
}

// serve connects to a server that has what register adds.
func serve(t *testing.T, register func(grpc.ServiceRegistrar)) *grpc.ClientConn {
	t.Helper()
	listener, server := bufconn.Listen(1<<20), grpc.NewServer()
	register(server)
	adminv1.RegisterClusterServiceServer(server, olderCluster{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// TestSinceDamage begins with a backup that lacks a damaged message: the next ones must be whole in
// themselves all the same.
func TestSinceDamage(t *testing.T) {
	n := &fakeNode{names: []string{"q"}, damaged: true}
	conn := serve(t, func(r grpc.ServiceRegistrar) { adminv1.RegisterBackupServiceServer(r, n) })
	var last *Backup
	for i, lost := range []uint64{1, 1, 0, 0} {
		n.damaged = lost > 0
		dir := filepath.Join(t.TempDir(), "backup")
		info, err := Create(t.Context(), conn, dir, CreateOptions{Since: last})
		if err != nil {
			t.Fatal(err)
		}
		if last, err = Open(dir); err != nil {
			t.Fatal(err)
		}
		if err := last.Verify(t.Context(), func(int, int) {}); err != nil || info.Lost != lost || info.Messages != 3-lost {
			t.Errorf("backup %d: %+v, %v", i, info, err)
		}
		if again := len(n.asked[i].GetFrom()) == 0; again != (i < 3) {
			t.Errorf("backup %d reads all: %t", i, again)
		}
	}
}

// expiringNode has a stream with the offsets 1 and 2. The first has expired, and is not trimmed yet.
type expiringNode struct{ fakeNode }

func (*expiringNode) SaveQueue(r *adminv1.SaveQueueRequest, stream grpc.ServerStreamingServer[adminv1.SaveQueueResponse]) error {
	first, blocks := uint64(2), stored(2)
	if len(r.GetFrom()) > 0 { // only a read notices the expiry
		first, blocks = 1, nil
	}
	var present Present
	present.Add(Run{First: first, Last: 2})
	return stream.Send(&adminv1.SaveQueueResponse{Blocks: blocks, Present: present.Data, End: &adminv1.SavedQueue{Moment: timestamppb.Now(),
		Next: []uint64{3}, Partial: blocks == nil, Messages: present.Messages, Stream: &adminv1.SavedStream{FirstOffset: first, NextOffset: 3}}})
}

func TestSinceExpiry(t *testing.T) {
	n := &expiringNode{fakeNode{names: []string{"s"}}}
	conn := serve(t, func(r grpc.ServiceRegistrar) { adminv1.RegisterBackupServiceServer(r, n) })
	var last *Backup
	for i := range 3 {
		dir := filepath.Join(t.TempDir(), "backup")
		info, err := Create(t.Context(), conn, dir, CreateOptions{Since: last})
		if err == nil {
			last, err = Open(dir)
		}
		if err == nil {
			err = last.Verify(t.Context(), func(int, int) {})
		}
		if err != nil || info.Messages != 1 {
			t.Fatalf("backup %d: %+v, %v", i, info, err)
		}
	}
}

// emptyCluster takes a backup. Of its queues, gone goes while it is filled.
type emptyCluster struct {
	adminv1.UnimplementedBackupServiceServer
	adminv1.UnimplementedQueueServiceServer
	adminv1.UnimplementedDefinitionServiceServer
	gone string
}

func (*emptyCluster) ListQueues(context.Context, *adminv1.ListQueuesRequest) (*adminv1.ListQueuesResponse, error) {
	return &adminv1.ListQueuesResponse{}, nil
}

func (*emptyCluster) ImportDefinitions(context.Context, *adminv1.ImportDefinitionsRequest) (*adminv1.ImportDefinitionsResponse, error) {
	return &adminv1.ImportDefinitionsResponse{}, nil
}

func (c *emptyCluster) RestoreQueue(stream grpc.ClientStreamingServer[adminv1.RestoreQueueRequest, adminv1.RestoreQueueResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	n := uint64(0)
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		for blocks := NewBlocks(bytes.NewReader(m.GetBlocks())); ; {
			_, h, _, err := blocks.Next()
			if err != nil {
				break
			}
			n += uint64(h.Count)
		}
	}
	if n > 0 && first.GetName() == c.gone {
		return status.Error(codes.NotFound, "no such queue")
	}
	return stream.SendAndClose(&adminv1.RestoreQueueResponse{Messages: n})
}

// TestRestoreWithoutQueue restores two queues of which one expires meanwhile, into a release that can
// neither freeze nor compare them.
func TestRestoreWithoutQueue(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backup")
	n := &fakeNode{names: []string{"brief", "q"}}
	if _, err := Create(t.Context(), serve(t, func(r grpc.ServiceRegistrar) { adminv1.RegisterBackupServiceServer(r, n) }), dir, CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	b, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	c := &emptyCluster{gone: "brief"}
	var warnings []string
	done, err := b.Restore(t.Context(), serve(t, func(r grpc.ServiceRegistrar) {
		adminv1.RegisterBackupServiceServer(r, c)
		adminv1.RegisterQueueServiceServer(r, c)
		adminv1.RegisterDefinitionServiceServer(r, c)
	}), RestoreOptions{Warn: func(w string) { warnings = append(warnings, w) }})
	if !errors.Is(err, check.ErrFailed) || !strings.Contains(err.Error(), "brief") || done.Queues != 1 || done.Messages != 3 ||
		len(warnings) != 1 || !strings.Contains(warnings[0], "earlier release") {
		t.Errorf("%+v, %q, %v", done, warnings, err)
	}
}

// TestRetry reads a queue that moves now and then, and takes long to read.
func TestRetry(t *testing.T) {
	const long = moveTime * 2 / 3
	type attempt struct {
		takes time.Duration
		far   int64
	}
	for _, c := range []struct {
		name     string
		attempts []attempt // that fail
		ends     bool
	}{
		{"moves after long reading", []attempt{{2 * moveTime, 10}}, true},
		{"gets further", []attempt{{long, 10}, {long, 20}, {long, 30}, {long, 40}}, true},
		{"gets no further", []attempt{{long, 10}, {long, 10}, {long, 10}, {long, 10}}, false},
		{"is away", []attempt{{long, 0}, {long, 0}, {long, 0}, {long, 0}}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, warnings := 0, 0
				err := retry(t.Context(), moveTime, func(string) { warnings++ }, func() (int64, error) {
					if n == len(c.attempts) {
						return 0, nil
					}
					a := c.attempts[n]
					n++
					time.Sleep(a.takes)
					return a.far, status.Error(codes.Unavailable, "on its way")
				})
				if (err == nil) != c.ends || warnings != min(1, len(c.attempts)-1) {
					t.Errorf("%v after %d attempts and %d warnings", err, n, warnings)
				}
			})
		})
	}
}

// ending is a context in the instant in which it has ended, and those derived from it have not.
type ending struct {
	context.Context
	done chan struct{}
}

func (c ending) Done() <-chan struct{}        { return c.done }
func (c ending) AfterFunc(func()) func() bool { return func() bool { return true } }

func (c ending) Err() error {
	if tasks.Closed(c.done) {
		return context.Canceled
	}
	return nil
}

// interruptingNode ends its caller's context when it is asked for a queue.
type interruptingNode struct {
	fakeNode
	caller ending
}

func (n *interruptingNode) SaveQueue(r *adminv1.SaveQueueRequest, stream grpc.ServerStreamingServer[adminv1.SaveQueueResponse]) error {
	close(n.caller.done)
	return n.fakeNode.SaveQueue(r, stream)
}

func TestInterruptedBackupFails(t *testing.T) {
	n := &interruptingNode{fakeNode{names: []string{"q"}}, ending{context.Background(), make(chan struct{})}}
	conn := serve(t, func(r grpc.ServiceRegistrar) { adminv1.RegisterBackupServiceServer(r, n) })
	if info, err := Create(n.caller, conn, filepath.Join(t.TempDir(), "backup"), CreateOptions{}); !errors.Is(err, context.Canceled) {
		t.Errorf("got a backup of %d queues and error %v, want %v", info.Queues, err, context.Canceled)
	}
}
