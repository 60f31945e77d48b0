package frontend

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/records/audit"
)

// Mechanisms returns the SASL mechanisms to offer to this client.
func (c *Conn) Mechanisms() []string {
	all := []string{"AMQPLAIN", "PLAIN", "EXTERNAL", "ANONYMOUS"} // some clients take the first they know
	return slices.DeleteFunc(all, func(m string) bool { return !c.allows(m) })
}

// allows reports whether this client may use a mechanism.
func (c *Conn) allows(mechanism string) bool {
	if c.ForeignPage && (mechanism == "EXTERNAL" || mechanism == "ANONYMOUS") {
		return false
	}
	enabled := c.opts.Mechanisms == nil || slices.Contains(c.opts.Mechanisms, mechanism) ||
		c.AllowExternal && mechanism == "EXTERNAL" || c.AllowPlain && mechanism == "PLAIN"
	return enabled && (mechanism != "EXTERNAL" || c.hasCertificate()) && (mechanism != "ANONYMOUS" || c.opts.AnonymousUser != "")
}

// hasCertificate reports whether the client presented a verified certificate.
func (c *Conn) hasCertificate() bool { return c.TLS != nil && c.TLS.Certificate != nil }

// ErrLoginRefused is returned for wrong credentials. The details go to the log only.
var ErrLoginRefused = errors.New("login refused")

// The errors of a repeated Login that differs from the first.
var (
	ErrOtherMechanism = errors.New("a new secret must use the mechanism of the login")
	ErrOtherUser      = errors.New("a new secret must belong to the user that has logged in")
)

// malformedLogin is the error for an unknown mechanism or an unreadable response.
type malformedLogin struct{ error }

// Login authenticates the client with a SASL response. The error is ErrLoginRefused,
// auth.ErrLoginDelayed if the client should retry, or says why the response is malformed.
// A further call checks a new secret of the same user.
func (c *Conn) Login(mechanism string, response []byte) error {
	if c.user != nil && mechanism != c.mechanism {
		return ErrOtherMechanism
	}
	given, err := c.readResponse(mechanism, response)
	if _, malformed := errors.AsType[malformedLogin](err); malformed {
		return err
	} else if err != nil {
		c.auditRefusal(given.ShownName(), err)
		return c.refuseLogin(mechanism, given, err)
	}
	return c.login(mechanism, given)
}

func (c *Conn) login(mechanism string, given auth.Credentials) error {
	given.Address, given.Loopback = c.address(), c.Loopback
	if c.clientID != "" {
		given.VHost, given.ClientID = c.VHost, c.clientID
	}
	if c.user != nil {
		given.Origin = c.user.Origin()
		c.Suspend()
		defer c.Resume()
	} else {
		back, crowded := c.stepAside()
		defer back()
		given.Crowded = crowded
	}
	address, protocol := c.Origin()
	user, err := c.srv.broker.Login(audit.WithActor(c.loginContext(mechanism), audit.Actor{Address: address, Protocol: protocol}), given)
	if err == nil && c.user == nil {
		c.mechanism, c.loginName = mechanism, given.Name
		c.setUser(user)
	} else if err == nil {
		if err = c.renew(user); err != nil {
			c.auditRefusal(given.ShownName(), err)
		}
	}
	if err != nil {
		return c.refuseLogin(mechanism, given, err)
	}
	c.stats.loginsAccepted.Add(1)
	return nil
}

// refuseLogin logs why a login has failed, and returns what the client may learn.
func (c *Conn) refuseLogin(mechanism string, given auth.Credentials, cause error) error {
	c.refused.Store(true)
	details := []any{"user", given.ShownName(), "mechanism", mechanism, "cause", cause}
	if errors.Is(cause, auth.ErrLoginDelayed) {
		c.Log.Warn("login failed", details...)
		return auth.ErrLoginDelayed
	}
	c.stats.loginsRefused.Add(1)
	c.failedAs(given.ShownName(), ErrLoginRefused)
	if c.Log.Warn("login refused", details...); errors.Is(cause, ErrOtherUser) {
		return cause
	}
	return ErrLoginRefused
}

// LoginFor names the vhost and the client ID of the following Login, for a protocol that knows them
// by then. Backends receive them, and topic permissions may use {client_id}.
func (c *Conn) LoginFor(vhost, clientID string) { c.VHost, c.clientID = vhost, clientID }

// readResponse parses a SASL response. After an error, given has the claimed name if that is known.
func (c *Conn) readResponse(mechanism string, response []byte) (given auth.Credentials, err error) {
	if mechanism == "EXTERNAL" && c.allows(mechanism) {
		// The response would be an identity to act as, which can only be that of the certificate
		// here.
		name, err := c.opts.UserFrom.User(c.TLS.Certificate)
		return auth.Credentials{Name: name, Verified: true}, err
	}
	name, password, known, err := credentials(mechanism, response)
	if mechanism == "ANONYMOUS" { // RFC 4505: the response means nothing
		name, password, known = c.opts.AnonymousUser, c.opts.AnonymousPass, true
	}
	if !known || !c.allows(mechanism) {
		return given, malformedLogin{fmt.Errorf("unknown authentication mechanism '%s'", mechanism)}
	}
	if err != nil && !errors.Is(err, errOtherIdentity) {
		return given, malformedLogin{fmt.Errorf("%s login: %w", mechanism, err)}
	}
	return auth.Credentials{Name: name, Password: password}, err
}

var (
	errBadCredentials = errors.New("malformed credentials")
	errOtherIdentity  = errors.New("nobody may act as somebody else")
)

// credentials parses user and password from a SASL response. known is false for other mechanisms.
func credentials(mechanism string, response []byte) (user, password string, known bool, err error) {
	switch mechanism {
	case "PLAIN":
		user, password, err = plain(response)
	case "AMQPLAIN":
		user, password, err = amqplain(response)
	default:
		return "", "", false, nil
	}
	return user, password, true, err
}

// plain reads RFC 4616: authorization identity, NUL, user, NUL, password. The identity must be that
// of the user if there is one.
func plain(response []byte) (user, password string, err error) {
	parts := bytes.Split(response, []byte{0})
	if len(parts) != 3 {
		return "", "", errBadCredentials
	}
	if len(parts[0]) > 0 && !bytes.Equal(parts[0], parts[1]) {
		return string(parts[1]), "", errOtherIdentity
	}
	return string(parts[1]), string(parts[2]), nil
}

// amqplain reads a field table, without its length, that holds LOGIN and PASSWORD.
func amqplain(response []byte) (user, password string, err error) {
	t, err := wire.ParseTable(response)
	if err != nil {
		return "", "", errors.Join(errBadCredentials, err)
	}
	login, ok := t.Get("LOGIN")
	secret, ok2 := t.Get("PASSWORD")
	if !ok || !ok2 || login.Kind != wire.KindString || secret.Kind != wire.KindString {
		return "", "", errBadCredentials
	}
	return login.Str, secret.Str, nil
}

// DelayRefusal waits for Options.LoginDelay without reading, so that a client that guesses
// passwords or talks nonsense costs nothing meanwhile.
func (c *Conn) DelayRefusal() {
	t := time.NewTimer(c.opts.LoginDelay)
	defer t.Stop()
	select {
	case <-t.C:
	case <-c.interrupt:
	}
}
