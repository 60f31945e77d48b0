package mqtt

import (
	"cmp"
	"encoding/json"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/transport"
)

// login authenticates the client and opens its vhost.
func (c *conn) login(m *wiremqtt.Connect) error {
	o, certified := &c.protocol.opts, c.TLS != nil && c.TLS.Certificate != nil
	if _, ok := m.Properties.Get(wiremqtt.AuthMethod); ok {
		return wiremqtt.Errorf(wiremqtt.BadAuthMethod, "enhanced authentication is not supported: send a password or token as the password")
	}
	if certified && o.ClientIDFrom != "" {
		if name, err := o.ClientIDFrom.User(c.TLS.Certificate); err != nil || name != c.clientID {
			return wiremqtt.Errorf(wiremqtt.ClientIDNotValid, "the client id differs from the %s of the certificate", o.ClientIDFrom)
		}
	}
	vhost, user := "", string(m.User)
	if i := strings.LastIndexByte(user, ':'); i >= 0 && !o.IgnoreColons {
		vhost, user = user[:i], user[i+1:]
	}
	mechanism := "ANONYMOUS"
	if user != "" || len(m.Password) > 0 {
		mechanism = "PLAIN"
	} else if certified && o.CertificateLogin {
		mechanism, c.AllowExternal = "EXTERNAL", true
	}
	c.AllowPlain = o.AlwaysPasswords
	switch allowed := slices.Contains(c.Mechanisms(), mechanism); {
	case mechanism == "ANONYMOUS" && (o.DenyAnonymous || !allowed):
		return wiremqtt.Errorf(wiremqtt.BadCredentials, "a user name and password are required")
	case !allowed:
		return wiremqtt.Errorf(wiremqtt.NotAuthorized, "the login mechanism %s is not allowed", mechanism)
	case slices.Contains(m.Password, 0):
		return wiremqtt.Errorf(wiremqtt.BadCredentials, "a password cannot contain NUL")
	}
	vhost, err := c.chooseVHost(vhost, certified)
	if err != nil {
		return err
	}
	c.LoginFor(vhost, c.clientID)
	if err := c.Login(mechanism, append([]byte("\x00"+user+"\x00"), m.Password...)); err != nil {
		return err
	}
	if c.GaveUp() {
		return io.EOF // or else it would take over from the client's next attempt, and publish its will
	}
	return c.Open(vhost)
}

// chooseVHost returns the first that is set of the vhosts for the certificate, in the user name,
// for the port, and in the options.
func (c *conn) chooseVHost(named string, certified bool) (vhost string, err error) {
	if p := c.Metadata().Parameter("", "", cluster.MQTTCertificateVHosts); p != nil && certified {
		subject, _ := transport.UserFromDN.User(c.TLS.Certificate) // a missing name maps to nothing
		user, _ := c.Options().UserFrom.User(c.TLS.Certificate)
		m := c.protocol.certificateVHosts.parse(p)
		vhost, err = cmp.Or(m.vhosts[subject], m.vhosts[user]), m.err
	}
	vhost = cmp.Or(vhost, named)
	if p := c.Metadata().Parameter("", "", cluster.MQTTPortVHosts); p != nil && vhost == "" && err == nil {
		_, port, _ := net.SplitHostPort(c.Local.String())
		m := c.protocol.portVHosts.parse(p)
		vhost, err = m.vhosts[port], m.err
	}
	return cmp.Or(vhost, c.protocol.opts.VHost), err
}

// mapping is a parsed global parameter that assigns vhosts.
type mapping struct {
	from   *meta.Parameter
	vhosts map[string]string
	err    error // refuses the clients, which might otherwise land in another tenant's vhost
}

// mappingCache spares each login the parsing of a parameter that may name every device.
type mappingCache struct{ last atomic.Pointer[mapping] }

func (c *mappingCache) parse(p *meta.Parameter) *mapping {
	m := c.last.Load()
	if m == nil || m.from != p {
		if m = (&mapping{from: p}); json.Unmarshal(p.Value, &m.vhosts) != nil {
			m.err = wiremqtt.Errorf(wiremqtt.ServerUnavailable, "the global parameter %s is not an object of vhost names", p.Name)
		}
		c.last.Store(m)
	}
	return m
}
