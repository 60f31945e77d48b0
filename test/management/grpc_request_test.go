package management

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"strconv"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/socket"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// TestLargestRequest: a node takes as much at once as brokerctl sends, and no more. Only the length
// of each request is sent, because a node refuses one that is too long by that, and another one for
// want of the rest.
func TestLargestRequest(t *testing.T) {
	r := start(t)
	transport := &http.Transport{Protocols: new(http.Protocols), DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return socket.Dial(ctx, socket.Path(r.dir))
	}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	for length, want := range map[uint32]codes.Code{client.MaxRequest: codes.Internal, client.MaxRequest + 1: codes.ResourceExhausted} {
		frame := binary.BigEndian.AppendUint32([]byte{0}, length) // not compressed
		q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://node"+adminv1.DefinitionService_ImportDefinitions_FullMethodName,
			bytes.NewReader(frame))
		must(t, err)
		q.Header.Set("Content-Type", "application/grpc")
		q.Header.Set("TE", "trailers")
		a, err := transport.RoundTrip(q)
		must(t, err)
		_, err = io.Copy(io.Discard, a.Body) // trailers come behind it
		must(t, err)
		must(t, a.Body.Close())
		status := a.Trailer.Get("Grpc-Status") + a.Header.Get("Grpc-Status")
		if status != strconv.Itoa(int(want)) {
			t.Errorf("%d bytes: status %q (%s%s), want %d", length, status, a.Trailer.Get("Grpc-Message"), a.Header.Get("Grpc-Message"), want)
		}
	}
}
