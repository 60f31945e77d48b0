package protocolsuite

import (
	"bytes"
	"crypto/tls"
	"net"
	"slices"
	"time"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/certs"
)

// byCertificate is the user name with which Driver.Dial sends no name and no password.
const byCertificate = ""

// connect opens a socket to p, with TLS in a case about that.
func (n *Node) connect(p frontend.Protocol) (net.Conn, error) {
	nc, err := net.Dial("tcp", n.Server.Addrs(p.Names().Service, n.secure != nil)[0].String())
	if err == nil && n.secure != nil {
		nc = tls.Client(nc, n.secure)
	}
	return nc, err
}

func sasl(user string) (mechanism string, response []byte) {
	if user == byCertificate {
		return "EXTERNAL", []byte{}
	}
	return "PLAIN", []byte("\x00" + user + "\x00" + user)
}

// encrypted checks messages over TLS, and that a certificate logs in only the user that it names,
// with that user's rights.
func encrypted(n *Node, d Driver, queue string) {
	if d.Protocol == nil {
		n.t.Skip("a client inside the node has no socket")
	}
	authority := func() *certs.Created {
		made, err := certs.Create(certs.Request{Dir: n.t.TempDir(), Nodes: []string{"node"}, Clients: []string{"holder", "unknown"}, Valid: time.Hour})
		n.must(err)
		return made
	}
	own, foreign := authority(), authority()
	source, err := certs.Load(certs.Options{Cert: own.Nodes[0].Cert, Key: own.Nodes[0].Key, CA: own.CA, ClientAuth: tls.VerifyClientCertIfGiven})
	n.must(err)
	n.must(n.Server.Listen(n.t.Context(), d.Protocol, source.Config(), "127.0.0.1:0"))
	show := func(p certs.Pair) {
		n.secure, err = certs.Client(certs.Options{CA: own.CA})
		n.must(err)
		if n.secure.ServerName = "node"; p.Cert != "" {
			pair, err := tls.LoadX509KeyPair(p.Cert, p.Key)
			n.secure.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, err }
		}
	}
	n.addUser("holder", "^mqtt-shared-")
	for what, p := range map[string]certs.Pair{"no certificate": {}, "an unknown user": own.Clients[1], "another authority": foreign.Clients[0]} {
		show(p)
		if c, err := d.Dial(n, byCertificate); err == nil {
			c.Close()
			n.t.Errorf("a login with %s is accepted", what)
		}
	}
	show(certs.Pair{})
	p := n.dial(d, "guest")
	show(own.Clients[0])
	c := n.dial(d, byCertificate)
	n.must(c.Consume(queue, 0))
	for _, body := range [][]byte{small, bytes.Repeat(small, 20_000)} { // many in a record, and many records for one
		n.must(p.Publish(queue, body, 3))
		n.expect(c, body, 3)
	}
	if list := n.Server.Connections(); !slices.ContainsFunc(list, func(c frontend.Connection) bool {
		return c.User == "holder" && c.Mechanism == "EXTERNAL" && c.Certificate != "" && c.TLSVersion != ""
	}) {
		n.t.Errorf("connections %+v, want one by the certificate of holder", list)
	}
	n.must(n.dial(d, "guest").Publish("nowhere", small, 1)) // a password goes before the certificate
	n.refused(n.dial(d, byCertificate).Publish(queue, small, 1), "refused for user 'holder'")
	n.must(n.Broker.Admin().DeleteUser(n.t.Context(), "holder"))
	_, err = c.Receive()
	n.refused(err, "user 'holder' is deleted")
}
