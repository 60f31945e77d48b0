package network

import (
	"errors"
	"io"
	"net"
	"testing"
)

func TestTools(t *testing.T) {
	t.Parallel()
	secret, certified := Options{Secret: []byte("the secret of this test")}, Options{TLS: newAuthority(t).valid(t)}
	for i, c := range []struct {
		node, tool Options
		want       error
	}{{secret, secret, nil}, {certified, certified, nil}, {secret, Options{}, ErrWrongSecret}, {certified, Options{}, ErrTLS}, {want: ErrNotReady}} {
		c.node.Node = "a"
		n := open(t, c.node)
		n.OnTool(func(c net.Conn) { _, _ = io.WriteString(c, "hello") })
		n.Serve()
		conn, _, err := DialAsTool(timeout(t), n.Addr().String(), c.tool)
		if !errors.Is(err, c.want) {
			t.Errorf("case %d: %v, want %v", i, err, c.want)
		} else if err == nil {
			if got, _ := io.ReadAll(conn); string(got) != "hello" || len(n.Known()) > 0 {
				t.Errorf("case %d: read %q, and the node knows %v", i, got, n.Known())
			}
			_ = conn.Close()
		}
	}
}
