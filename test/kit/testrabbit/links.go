package testrabbit

import (
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// link puts a proxy between each two nodes. A node asks its own port mapper for the port of another
// one, and is told that of the proxy.
func link(t testing.TB, nodes []*Server) {
	for _, from := range nodes {
		from.links = map[*Server]*testnet.Proxy{}
		for i, to := range nodes {
			if to != from {
				from.links[to] = testnet.NewProxy(t, to.distribution)
				from.register(t, nodeName(i), from.links[to].Address())
			}
		}
	}
}

// register enters a node into the port mapper of s, with ALIVE2_REQ of the Erlang distribution
// protocol. The entry lasts as long as the connection.
func (s *Server) register(t testing.TB, node, address string) {
	const alive2, normalNode, tcp, version = 'x', 'M', 0, 6
	name, _, _ := strings.Cut(node, "@")
	number, err := strconv.ParseUint(port(address), 10, 16)
	testmust.Succeed(t, err)
	request := binary.BigEndian.AppendUint16([]byte{0, 0, alive2}, uint16(number))
	request = append(request, normalNode, tcp, 0, version, 0, version, 0, byte(len(name)))
	request = append(append(request, name...), 0, 0)
	binary.BigEndian.PutUint16(request, uint16(len(request)-2))

	conn, err := net.Dial("tcp", s.mapper)
	testmust.Succeed(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	testmust.Succeed(t, conn.SetDeadline(time.Now().Add(testwait.Patience)))
	_, err = conn.Write(request)
	testmust.Succeed(t, err)
	var answer [2]byte // its kind, and the result
	if _, err := io.ReadFull(conn, answer[:]); err != nil || answer[1] != 0 {
		t.Fatalf("the port mapper has not registered %s: result %d, %v", node, answer[1], err)
	}
}

// Stall holds back all traffic between two nodes of a cluster. Neither of them is told.
func (s *Server) Stall(other *Server) {
	s.links[other].Stall()
	other.links[s].Stall()
}

// Resume ends Stall, and delivers what was held back.
func (s *Server) Resume(other *Server) {
	s.links[other].Resume()
	other.links[s].Resume()
}
