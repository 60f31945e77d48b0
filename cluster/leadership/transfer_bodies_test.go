package leadership

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// collidingStore has one body for every hash.
type collidingStore struct {
	Log
	body []byte
}

func (s collidingStore) SharedBody(uint64, int) []byte { return s.body }

func TestMoveOmitsOnlyTheSameBody(t *testing.T) {
	t.Parallel()
	body := bytes.Repeat([]byte("a"), block.SharedBody)
	records := block.AppendRecord(nil, &block.Record{Flags: block.Copied, Body: body})
	for name, stored := range map[string][]byte{"the same": body, "another": bytes.ToUpper(body), "no": nil} {
		var last *peerv1.ReceiveRequest
		s := blockSender{
			put: func(r *peerv1.ReceiveRequest) error {
				last = r
				return nil
			},
			answer: func() (*peerv1.ReceiveResponse, error) {
				_, has, err := findOffered(collidingStore{body: stored}, last.GetOffer())
				return &peerv1.ReceiveResponse{Has: has}, err
			},
		}
		err := s.add(&queue.MovedBlock{Count: 1, Records: records})
		if err == nil {
			err = s.flush()
		}
		if want := bytes.TrimSuffix(records, stored); err != nil || !bytes.Equal(last.GetData(), want) {
			t.Errorf("the target has %s body: %d bytes were sent, want %d; error %v", name, len(last.GetData()), len(want), err)
		}
	}
}
