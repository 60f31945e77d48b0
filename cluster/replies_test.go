package cluster

import (
	"context"
	"errors"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// replyService answers as another node does.
type replyService func(*peerv1.FindConsumerRequest) (*peerv1.FindConsumerResponse, error)

func (f replyService) FindConsumer(_ context.Context, m *peerv1.FindConsumerRequest, _ ...grpc.CallOption) (*peerv1.FindConsumerResponse, error) {
	return f(m)
}

// TestFindReplies asks nodes of several releases for consumers of direct replies, of which the
// second is not there.
func TestFindReplies(t *testing.T) {
	node := &replyServer{broker: &Broker{core: core{opts: Options{Host: replyHost{}}}}}
	questions := 0
	ask := func(m *peerv1.FindConsumerRequest) (*peerv1.FindConsumerResponse, error) {
		questions++
		return node.FindConsumer(t.Context(), m)
	}
	for _, tc := range []struct {
		what      string
		service   replyService
		want      []bool
		questions int
	}{
		{"this release", ask, []bool{true, false, true}, 1},
		{"one that looks for one consumer at a time", func(m *peerv1.FindConsumerRequest) (*peerv1.FindConsumerResponse, error) {
			return ask(&peerv1.FindConsumerRequest{Vhost: m.GetVhost(), Name: m.GetName()})
		}, []bool{true, false, true}, 3},
		{"one that cannot say", func(*peerv1.FindConsumerRequest) (*peerv1.FindConsumerResponse, error) {
			return nil, status.Error(codes.Unimplemented, "unknown service")
		}, []bool{true, true, true}, 0},
		{"one that does not answer", func(*peerv1.FindConsumerRequest) (*peerv1.FindConsumerResponse, error) {
			return nil, errors.New("no answer")
		}, []bool{false, false, false}, 0},
	} {
		t.Run(tc.what, func(t *testing.T) {
			questions = 0
			found := make([]bool, 3)
			findReplies(t.Context(), tc.service, "v", [][]byte{[]byte("1"), []byte("2"), []byte("3")}, found)
			if !slices.Equal(found, tc.want) || questions != tc.questions {
				t.Errorf("found %v with %d questions, want %v with %d", found, questions, tc.want, tc.questions)
			}
		})
	}
}

type replyHost struct{ NoHost }

func (replyHost) HasReply(vhost string, name []byte) bool { return vhost == "v" && string(name) != "2" }
