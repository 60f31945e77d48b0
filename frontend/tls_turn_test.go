package frontend

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/handshake"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// occupyProcessors takes all turns of the process, as a crowd would. It stalls parallel tests.
func occupyProcessors(t *testing.T) (release func()) {
	var turns []*handshake.Turn
	for taken := true; taken; {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		turn := new(handshake.Turn)
		taken = turn.Take(handshake.NewLine(), ctx.Done())
		turns = append(turns, turn)
		cancel()
	}
	release = func() {
		for _, turn := range turns {
			turn.End()
		}
	}
	t.Cleanup(release)
	return release
}

// TestNewcomersWaitForTheirTurn lets a crowd wait for longer than a handshake may take.
func TestNewcomersWaitForTheirTurn(t *testing.T) {
	testwait.Long(t)
	const crowd, timeout = 10, 2 * time.Second
	s := startTLS(t, Options{HandshakeTimeout: timeout}, tls.NoClientCert)
	connected := s.dialTLS(clientTLS(""))
	connected.Shake(testfront.UsualTune, testfront.AllCapabilities)
	release := occupyProcessors(t)

	shaken := make(chan *tls.Conn, crowd)
	for range crowd {
		nc, err := net.Dial("tcp", s.Addrs("AMQP", true)[0].String())
		check(err)
		t.Cleanup(func() { _ = nc.Close() })
		go func() {
			secure := tls.Client(nc, clientTLS(""))
			_ = secure.Handshake() // its next use repeats the error
			shaken <- secure
		}()
	}
	time.Sleep(timeout + timeout/10) // the wait for a turn must outlast the timeout
	connected.Channel(1)
	if n := len(shaken); n > 0 {
		t.Fatalf("%d handshakes have ended without a turn", n)
	}
	release()
	for range crowd {
		c := &testfront.Client{T: t, Conn: <-shaken, Patience: testwait.Patience}
		c.Shake(testfront.UsualTune, testfront.AllCapabilities)
	}
}
