package cluster

import (
	"bytes"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// SendReply sends a message to a direct reply-to consumer on another node, and reports whether that
// node is reachable or awaited. It does not block.
func (b *Broker) SendReply(node, vhost string, name, record, tail []byte) bool {
	if !b.cluster.Reachable(node) && !b.cluster.Awaits(node) {
		return false
	}
	r := &peerv1.DirectReply{Vhost: []byte(vhost), Name: name, Record: bytes.Clone(record), Tail: tail}
	if b.silenceTimeout() == 0 || !b.State().Knows(meta.FeatureReceipts) {
		return b.cluster.Notify(node, &peerv1.Notice{Reply: r})
	}
	b.replyLine(node).send(r)
	return true
}

// replyServer answers other nodes about consumers of direct replies.
type replyServer struct {
	peerv1.UnimplementedReplyServiceServer
	broker *Broker
}

// FindConsumer implements peerv1.ReplyServiceServer.
func (r *replyServer) FindConsumer(_ context.Context, m *peerv1.FindConsumerRequest) (*peerv1.FindConsumerResponse, error) {
	has := func(name []byte) bool {
		return r.broker.opts.Host.HasReply(string(m.GetVhost()), name)
	}
	answer := &peerv1.FindConsumerResponse{Found: has(m.GetName())}
	for _, name := range m.GetMore() {
		answer.More = append(answer.More, has(name))
	}
	return answer, nil
}

// FindReplies asks another node which of the named direct reply-to consumers it has. If the node
// does not answer, all count as missing.
func (b *Broker) FindReplies(node, vhost string, names [][]byte) []bool {
	found := make([]bool, len(names))
	if !b.cluster.Reachable(node) {
		return found
	}
	conn, err := b.opts.Network.Conn(node)
	if err != nil {
		return found
	}
	ctx, cancel := context.WithTimeout(b.tasks.Context(), b.opts.CommitTimeout)
	defer cancel()
	findReplies(ctx, peerv1.NewReplyServiceClient(conn), vhost, names, found)
	return found
}

// findReplies fills in found. Older nodes answer for one name per call. The oldest lack the call,
// and their consumers are assumed to exist.
func findReplies(ctx context.Context, service peerv1.ReplyServiceClient, vhost string, names [][]byte, found []bool) {
	for len(names) > 0 {
		r, err := service.FindConsumer(ctx, &peerv1.FindConsumerRequest{Vhost: []byte(vhost), Name: names[0], More: names[1:]})
		if status.Code(err) == codes.Unimplemented {
			for i := range found {
				found[i] = true
			}
			return
		}
		if err != nil {
			return
		}
		found[0] = r.GetFound()
		n := 1 + copy(found[1:], r.GetMore())
		names, found = names[n:], found[n:]
	}
}

// noticed handles a usage report or direct reply from another node. It does not block.
func (b *Broker) noticed(node string, notice *peerv1.Notice) {
	switch {
	case notice.GetUsage() != nil:
		b.usage.receiveReport(node, notice.GetUsage())
	case notice.GetQuotas() != nil:
		b.quotas.Receive(node, notice.GetQuotas())
	case notice.GetReply() != nil:
		if r := notice.GetReply(); r.Number == 0 || b.replyLine(node).admit(r) {
			b.opts.Host.DeliverReply(string(r.GetVhost()), r.GetName(), r.GetRecord(), r.GetTail())
		}
	case notice.GetReplyReceipt() != nil:
		b.replyLine(node).arrived(notice.GetReplyReceipt())
	}
}
