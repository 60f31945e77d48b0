package management

import (
	"fmt"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestStreamsHaveSharesAndReserves(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	r := start(t)
	openAll := func(conn *grpc.ClientConn) (n int) {
		for ; ; n++ {
			stream, err := adminv1.NewWatchServiceClient(conn).WatchEvents(t.Context(), &adminv1.WatchEventsRequest{})
			must(t, err)
			if header, _ := stream.Header(); header == nil {
				_, err = stream.Recv()
				wantCode(t, err, codes.ResourceExhausted)
				return n
			}
		}
	}
	var got []int
	for _, tag := range []string{"monitoring", "administrator"} {
		for i := range 9 {
			got = append(got, openAll(r.user(fmt.Sprint(tag, i), []string{tag})))
		}
	}
	got = append(got, openAll(r.local))
	if want := "[64 32 16 8 4 2 1 1 0 32 16 8 4 2 1 1 0 0 32]"; fmt.Sprint(got) != want {
		t.Errorf("nine tenants, nine administrators and the socket get %v streams, want %s", got, want)
	}
}
