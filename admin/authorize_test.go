package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// TestTimeoutSaysWhy keeps the reason why a change of the metadata took too long from being taken
// for a slow node.
func TestTimeoutSaysWhy(t *testing.T) {
	t.Parallel()
	err := fmt.Errorf("%w: %w: 1 of 3 members reachable: %w", meta.ErrTimeout, meta.ErrNoLeader, context.DeadlineExceeded)
	if s := status.Convert(toStatus(err)); s.Code() != codes.Unavailable || !strings.Contains(s.Message(), "1 of 3") {
		t.Errorf("%v, want UNAVAILABLE with the reason", s)
	}
	if s := status.Convert(toStatus(context.DeadlineExceeded)); s.Code() != codes.DeadlineExceeded {
		t.Errorf("%v, want DEADLINE_EXCEEDED", s)
	}
}

// TestDescribe checks that the log omits the secrets of requests, even unused ones.
func TestDescribe(t *testing.T) {
	t.Parallel()
	for _, r := range []proto.Message{
		&adminv1.AdjustNodeRequest{Node: "node1", Settings: map[string]string{"cluster.secret": "hush"}},
		&adminv1.SetPasswordRequest{Name: "node1", Secret: &adminv1.Secret{Secret: &adminv1.Secret_Password{Password: "hush"}}},
		&adminv1.ApplyDefinitionsRequest{Vhost: "node1", Files: []*adminv1.DefinitionFile{{Name: "hush", Content: []byte("password: x")}}},
	} {
		if got := describe(r, false); !strings.Contains(got, "node1") || strings.Contains(got, "hush") {
			t.Errorf("%T is described as %s", r, got)
		}
	}
}

func TestDescribeParameter(t *testing.T) {
	t.Parallel()
	const value = `{"uri":"amqp://ann:hush@far"}`
	r := &adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Value: value}}
	if got := describe(r, false); !strings.Contains(got, "amqp://ann:xxxxx@far") || r.Parameter.Value != value {
		t.Errorf("logged %s, and the request has become %v", got, r)
	}
}
