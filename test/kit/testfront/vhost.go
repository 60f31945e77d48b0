package testfront

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/routing"
)

// VHost stands in for a connection's access to the vhost "/". Routing is real; the queues are
// whatever the test adds. Methods that it does not override panic.
type VHost struct {
	*cluster.Access
	Builder *routing.Builder // changes count from the next Commit
	Deleted uint64           // the ID of a queue that no longer exists
	OldNode bool             // the cluster has a node of an older release
	Denied  map[string]bool  // exchanges that may not be published to
	Checks  int              // calls of CheckPublish

	t       Fataler
	table   routing.Table
	nextID  uint64
	handles map[string]queue.Handle
}

// NewVHost returns a vhost with only the default exchange.
func NewVHost(t Fataler) *VHost {
	r := &VHost{t: t, Builder: routing.NewBuilder(), Denied: make(map[string]bool), handles: make(map[string]queue.Handle)}
	r.Builder.PutVHost(&meta.VHost{Name: "/"})
	r.Commit()
	return r
}

func (r *VHost) QueueForRead(name string) (queue.Handle, error) { return r.handles[name], nil }
func (r *VHost) Close()                                         {}

func (r *VHost) Exists(id uint64) bool { return id != r.Deleted }

func (r *VHost) IsQuorum(uint64) bool { return false }

// IsStream implements frontend.Access.
func (r *VHost) IsStream(uint64) bool { return false }

func (r *VHost) Routes() *routing.VHost { return r.table.Load().VHost("/") }

func (r *VHost) CheckPublish(exchange string) error {
	r.Checks++
	if r.Denied[exchange] {
		return wire.Errorf(wire.AccessRefused, "write access to exchange '%s' refused", exchange)
	}
	return nil
}

func (r *VHost) CheckTopicWrite(string, []byte) error { return nil }
func (r *VHost) Quotas() quota.Tenant                 { return quota.Tenant{} }
func (r *VHost) HidesKeys() bool                      { return !r.OldNode }
func (r *VHost) OpenChannel() error                   { return nil }
func (r *VHost) Report(string, func() wire.Table)     {}
func (r *VHost) CloseChannel()                        {}
func (r *VHost) AckLimits(uint64) (int64, int32)      { return queue.None, 0 }

func (r *VHost) CheckUserID(id []byte) error {
	if string(id) != "guest" {
		return wire.Errorf(wire.PreconditionFailed, "user_id property set to '%s' but authenticated user was 'guest'", id)
	}
	return nil
}

func (r *VHost) Must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("%v", err)
	}
}

func (r *VHost) Commit() { r.table.Store(r.Builder.Commit()) }

// Queue adds a queue, or gives it another handle.
func (r *VHost) Queue(name string, h queue.Handle) {
	r.t.Helper()
	r.nextID++
	r.handles[name] = h
	r.Must(r.Builder.PutQueue(&meta.Queue{ID: r.nextID, VHost: "/", Name: name, Type: "classic"}, h))
	r.Commit()
}

// Exchange adds an exchange. arguments are a field table.
func (r *VHost) Exchange(name, typ string, arguments ...wire.Field) {
	r.t.Helper()
	r.Must(r.Builder.PutExchange(&meta.Exchange{VHost: "/", Name: name, Type: typ, Arguments: tableContent(arguments)}))
	r.Commit()
}

func (r *VHost) Bind(source, queue, key string, arguments ...wire.Field) {
	r.t.Helper()
	r.Must(r.Builder.PutBinding(meta.Binding{VHost: "/", Source: source, Destination: queue, RoutingKey: key,
		Arguments: tableContent(arguments)}))
	r.Commit()
}

// tableContent returns an encoded table without its length.
func tableContent(t wire.Table) []byte {
	if len(t) == 0 {
		return nil
	}
	return t.Append(nil)[4:]
}

// TakingQueue takes what is published and forgets it.
type TakingQueue struct {
	queue.Handle
	Messages int             // published so far
	Consumer *queue.Consumer // the latest
}

func (q *TakingQueue) Publish(p *queue.Publication) {
	q.Messages += p.Block.Count
	size := p.Block.Size()
	block.PutArena(p.Block.Records)
	if p.Batch != nil {
		p.Batch.Done()
	}
	if p.Flow != nil {
		p.Flow.Done(size)
	}
}

func (q *TakingQueue) Settle(s *queue.Settlement) {
	if s.Done != nil {
		s.Done()
	}
}

func (q *TakingQueue) ID() uint64           { return 1 }
func (q *TakingQueue) Wake(*queue.Consumer) {}
func (q *TakingQueue) Consume(c *queue.Consumer) error {
	q.Consumer = c
	return nil
}
func (q *TakingQueue) Cancel(*queue.Consumer) {}
