package management

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// envelopedBodies are the bodies of the test messages. The second one is shared between blocks.
var envelopedBodies = [][]byte{[]byte("small"), bytes.Repeat([]byte("L"), block.LargeBody)}

// putEnveloped restores the test messages into a queue. Each has its body's first byte as envelope.
func (r *rig) putEnveloped(queue string) {
	var records []byte
	for _, body := range envelopedBodies {
		p := wire.Properties{DeliveryMode: 2, MessageID: string(body[:1]), Headers: wire.Table{{Name: "x-delay", Value: wire.Int32(1)}}}
		records = block.AppendRecord(records, &block.Record{Flags: block.Persistent, RoutingKey: []byte(queue),
			Envelope: body[:1], Properties: p.Append(nil), Body: body})
	}
	stream, err := adminv1.NewBackupServiceClient(r.local).RestoreQueue(r.t.Context())
	must(r.t, err)
	must(r.t, stream.Send(&adminv1.RestoreQueueRequest{Vhost: "/", Name: queue, Blocks: block.AppendExported(nil, block.Header{Count: 2}, records)}))
	_, err = stream.CloseAndRecv()
	must(r.t, err)
}

// awaitEnveloped waits until a peek shows the test messages, and checks their properties.
func (r *rig) awaitEnveloped(queue string) {
	r.t.Helper()
	var got []*adminv1.Message
	testwait.Until(r.t, "the messages in "+queue, func() bool {
		out, _ := adminv1.NewQueueServiceClient(r.local).PeekMessages(r.t.Context(), &adminv1.PeekMessagesRequest{Vhost: "/", Name: queue})
		got = out.GetMessages()
		return len(got) == len(envelopedBodies)
	})
	for _, m := range got {
		if id := m.GetProperties().GetMessageId(); id != string(m.GetBody()[:1]) {
			r.t.Errorf("%s: message ID %q", queue, id)
		}
	}
}

// takeEnveloped consumes the test messages from a queue of this node and checks their envelopes.
func (r *rig) takeEnveloped(queue string) {
	r.t.Helper()
	r.awaitEnveloped(queue)
	b := r.node.Broker()
	for _, body := range envelopedBodies {
		p, _, _, err := b.QueueEngine(b.State().Queue("/", queue).ID).Get(true)
		must(r.t, err)
		var m block.Record
		_, err = block.Parse(p.Records, p.Tail, &m)
		if err != nil || !bytes.Equal(m.Envelope, body[:1]) || !bytes.Equal(m.Body, body) {
			r.t.Errorf("%s: envelope %q with a body of %d bytes: %v", queue, m.Envelope, len(m.Body), err)
		}
	}
}

// backUp makes a backup and checks its format.
func (r *rig) backUp(since *backup.Backup, format int) *backup.Backup {
	r.t.Helper()
	dir := filepath.Join(r.t.TempDir(), "backup")
	_, err := backup.Create(r.t.Context(), r.local, dir, backup.CreateOptions{Since: since})
	must(r.t, err)
	b, err := backup.Open(dir)
	must(r.t, err)
	if b.Info.Format != format {
		r.t.Errorf("format %d, want %d", b.Info.Format, format)
	}
	return b
}

// Envelopes survive dead-lettering, a delay, a history, another node, a move and two conversions.
func TestEnvelopesTravel(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	a := startClustered(t, "a")
	nodes, err := adminv1.NewClusterServiceClient(a.local).ListNodes(t.Context(), &adminv1.ListNodesRequest{})
	must(t, err)
	_, far := startClustered(t, "b", nodes.GetNodes()[0].GetAddress()).amqp()
	_, ch := a.amqp()
	declare := func(ch *amqp.Channel, name string, args amqp.Table) {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		must(t, err)
	}
	must(t, ch.ExchangeDeclare("late", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	must(t, ch.ExchangeDeclare("recent", "x-recent-history", true, false, false, false, nil))
	must(t, ch.ExchangeBind("recent", "", "late", false, nil))
	declare(ch, "first", amqp.Table{"x-dead-letter-exchange": "late"})
	declare(ch, "unique", amqp.Table{"x-message-deduplication": true})
	declare(far, "last", nil)
	must(t, ch.QueueBind("unique", "", "recent", false, nil))
	a.putEnveloped("first")
	for _, body := range envelopedBodies {
		d, _, err := ch.Get("first", false)
		if err != nil || d.MessageId != string(body[:1]) || !bytes.Equal(d.Body, body) {
			t.Fatalf("a 0-9-1 client got ID %q and %d bytes: %v", d.MessageId, len(d.Body), err)
		}
		must(t, d.Reject(false))
	}
	a.takeEnveloped("unique")
	must(t, ch.QueueBind("last", "", "recent", false, nil))
	a.awaitEnveloped("last")
	queues := adminv1.NewQueueServiceClient(a.local)
	for _, kind := range []string{"quorum", "classic"} {
		_, err = queues.ConvertQueue(t.Context(), &adminv1.ConvertQueueRequest{Vhost: "/", Name: "last", Type: kind})
		must(t, err)
	}
	_, err = queues.MoveQueue(t.Context(), &adminv1.MoveQueueRequest{Vhost: "/", Name: "last", Node: "a"})
	must(t, err)
	a.takeEnveloped("last")
}

// Only backups with envelopes have format 2, and only restoring one enables envelopes.
func TestEnvelopesInBackups(t *testing.T) {
	t.Parallel()
	old := testcluster.UpgradedFrom(t, meta.Release03) // a new cluster allows envelopes from the start
	from, to := start(t, old), start(t, old)
	_, ch := from.amqp()
	for _, name := range []string{"plain", "q"} {
		_, err := ch.QueueDeclare(name, true, false, false, false, nil)
		must(t, err)
	}
	must(t, ch.Tx())
	must(t, ch.Publish("", "plain", false, false, amqp.Publishing{}))
	must(t, ch.TxCommit())
	plain := from.backUp(nil, 1)
	p, err := plain.Restore(t.Context(), from.local, backup.RestoreOptions{VHost: "/", As: "copy"})
	if err != nil || p.Messages != 1 || from.node.Broker().Cluster().Meta().State().AllowsEnvelopes() {
		t.Fatalf("restored %+v, %v; want one message and envelopes still disabled", p, err)
	}
	from.putEnveloped("q")
	linked := from.backUp(from.backUp(plain, 2), 2) // reads no message again
	_, err = linked.Restore(t.Context(), to.local, backup.RestoreOptions{})
	must(t, err)
	if !to.node.Broker().Cluster().Meta().State().AllowsEnvelopes() {
		t.Error("envelopes were restored without being enabled")
	}
	to.takeEnveloped("q")
}

// A redrive publishes dead letters again with their envelopes.
func TestRedriveKeepsEnvelopes(t *testing.T) {
	t.Parallel()
	r := start(t)
	_, ch := r.amqp()
	for name, args := range map[string]amqp.Table{"dead": nil, "q": {"x-dead-letter-exchange": "amq.fanout"}} {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		must(t, err)
	}
	must(t, ch.QueueBind("dead", "", "amq.fanout", false, nil))
	r.putEnveloped("q")
	for range envelopedBodies {
		d, _, err := ch.Get("q", false)
		must(t, err)
		must(t, d.Reject(false))
	}
	r.awaitEnveloped("dead")
	stream, err := adminv1.NewQueueServiceClient(r.local).RedriveMessages(t.Context(), &adminv1.RedriveMessagesRequest{Vhost: "/", Name: "dead"})
	for err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	r.takeEnveloped("q")
}
