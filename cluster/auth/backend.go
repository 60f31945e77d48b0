package auth

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
)

var (
	// ErrLoginRefused means that the credentials are not valid. Errors that wrap it give the
	// reason, which is for the log and must not be sent to the client.
	ErrLoginRefused = errors.New("login refused")
	// ErrLoginDelayed means that the credentials could not be checked in time. They may be valid.
	// Errors that wrap it give the reason, which is for the log too.
	ErrLoginDelayed = errors.New("the login cannot be checked now")
)

// Refused returns an error that wraps ErrLoginRefused. The text must contain no secret.
func Refused(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrLoginRefused, fmt.Errorf(format, args...))
}

// Delayed returns an error that wraps ErrLoginDelayed. The text must contain no secret.
func Delayed(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrLoginDelayed, fmt.Errorf(format, args...))
}

// Credentials are what a client presents to log in.
type Credentials struct {
	Name, Password string
	// Verified means that Name is already proved, by a client certificate or by the first backend
	// of a pair. Password is then ignored.
	Verified bool
	// Bearer means that Password is a token without a name. Only a Claimer receives it.
	Bearer bool
	// VHost and ClientID are set by protocols that name them before the login, such as MQTT. A
	// backend binds ClientID to the Grants that it returns, as the variable {client_id}.
	VHost, ClientID string
	// Address is the client's. It is invalid for the logins of links, which the throttle takes for
	// one client.
	Address netip.Addr
	// Loopback reports whether the client is on this machine.
	Loopback bool
	// Crowded means that the listener has no place for another waiting login from Address. Instead of
	// waiting for the throttle or a slow hash, the login fails with ErrLoginDelayed.
	Crowded bool
	// Repeatable lets the identity keep the password, so that Identity.Current can ask a provider.
	Repeatable bool
	// Origin, if set, limits the login to the link with this Identity.Origin.
	Origin string
	// First is the identity from the first backend of a pair. The Chain sets it for the second.
	First *Identity
	// Trace, if not nil, receives the steps of the login, which then bypasses the cache.
	Trace *Trace
}

// ShownName returns Name for a log or an event, unless it is so long that it may be a token.
func (c Credentials) ShownName() string {
	if len(c.Name) > maxName {
		return fmt.Sprintf("(%d bytes)", len(c.Name))
	}
	return c.Name
}

// Backend is a source of identities. It may also implement Claimer, Checker and io.Closer.
type Backend interface {
	// Name identifies the backend. It is printable ASCII, unique in a Chain, and the same on all
	// nodes.
	Name() string
	// Login returns a new Identity with a name and Grants, or an error that wraps ErrLoginRefused
	// or ErrLoginDelayed. It may block until ctx ends, and is called concurrently.
	Login(ctx context.Context, c Credentials) (*Identity, error)
}

// Claimer is a Backend that recognizes its secrets by their form. It receives only the credentials
// that it claims, and no other backend receives those.
type Claimer interface {
	// Claims must not block.
	Claims(c Credentials) bool
}

// Checker is a Backend that depends on a server.
type Checker interface {
	// Check reports whether the server is reachable and fits the settings.
	Check(ctx context.Context) error
}

// Describer is implemented by Grants that can list themselves for an operator.
type Describer interface {
	// Describe returns a line for each right, such as `vhost "/": read "^orders"`.
	Describe() []string
}

// Trace records the steps of one login for an operator. A nil Trace records nothing. It is not
// safe for concurrent use.
type Trace struct {
	Steps   []Step
	backend string // the one that is being asked
}

// Step is one line of a Trace.
type Step struct{ Backend, Text string }

// Addf records a step of the backend that is being asked. The text must contain no secret.
func (t *Trace) Addf(format string, args ...any) {
	if t != nil {
		t.Steps = append(t.Steps, Step{t.backend, fmt.Sprintf(format, args...)})
	}
}

// of attributes the following steps to a backend.
func (t *Trace) of(b Backend) *Trace {
	if t != nil {
		t.backend = b.Name()
	}
	return t
}
