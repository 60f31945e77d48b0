package admin

import (
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/handshake"
)

// loggedHandshakes are credentials whose handshakes take turns. They log those that fail, because
// gRPC drops the errors.
type loggedHandshakes struct {
	credentials.TransportCredentials
	log *frontend.HandshakeLog
}

func (c loggedHandshakes) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ServerHandshake(handshake.InTurns(raw, dialTimeout))
	if err != nil {
		c.log.Failed(raw.RemoteAddr().String(), err)
	}
	return conn, info, err
}
