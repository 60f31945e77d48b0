package paging

import (
	"context"
	"errors"
	"slices"
	"testing"

	"google.golang.org/grpc"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestAllFollowsTokens(t *testing.T) {
	errLost := errors.New("node lost")
	next := map[string]string{"": "b", "b": "c", "c": ""}
	list := func(_ context.Context, r *adminv1.ListUsersRequest, _ ...grpc.CallOption) (*adminv1.ListUsersResponse, error) {
		token, ok := next[r.PageToken]
		if !ok {
			return nil, errLost
		}
		if r.PageSize != MaxSize {
			t.Errorf("page size %d, want %d", r.PageSize, MaxSize)
		}
		return &adminv1.ListUsersResponse{Users: []*adminv1.User{{Name: r.NamePrefix + r.PageToken}}, NextPageToken: token}, nil
	}
	names := func(r *adminv1.ListUsersResponse) []string { return []string{r.Users[0].Name} }
	request := &adminv1.ListUsersRequest{NamePrefix: "a"}
	if got, err := All(t.Context(), list, request, names); err != nil || !slices.Equal(got, []string{"a", "ab", "ac"}) {
		t.Errorf("got %q, %v; want a, ab and ac", got, err)
	}
	if request.PageToken != "" {
		t.Errorf("the request was changed to %v", request)
	}
	delete(next, "c")
	if got, err := All(t.Context(), list, request, names); got != nil || !errors.Is(err, errLost) {
		t.Errorf("with a page that fails: got %q, %v; want no items and %v", got, err, errLost)
	}
}
