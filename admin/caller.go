package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/internal/socket"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// caller is the authenticated sender of a request.
type caller struct {
	// user is zero over the socket. In a call from another node it has no tags and no grants.
	user auth.Identity
	// ownOnly limits a call from another node to the connections of user.
	ownOnly bool
	local   bool   // on the Unix socket, with all rights
	node    string // the node that forwards the call, and has authorized it
	address string
	// ownPermissions limits even an administrator to the permissions that the user has in a virtual
	// host; see Server.As.
	ownPermissions bool
}

// tag is a role that a method requires (docs/behaviour.md 15.4).
type tag string

const (
	anyTag        tag = "management, policymaker, monitoring or administrator"
	management    tag = "management"
	policymaker   tag = "policymaker"
	monitoring    tag = "monitoring"
	administrator tag = "administrator"
)

// includes lists the user tags that satisfy each tag.
var includes = map[tag][]string{
	anyTag:        {"management", "policymaker", "monitoring", "administrator"},
	management:    {"management", "policymaker", "monitoring", "administrator"},
	policymaker:   {"policymaker", "administrator"},
	monitoring:    {"monitoring", "administrator"},
	administrator: {"administrator"},
}

func (c *caller) has(t tag) bool {
	if c.local || c.node != "" {
		return true
	}
	return slices.ContainsFunc(includes[t], func(name string) bool { return slices.Contains(c.user.Tags, name) })
}

// as returns the identity whose permissions count. It is elevated for administrators.
func (c *caller) as() *auth.Identity {
	if c.has(administrator) && !c.ownPermissions {
		return c.user.Elevate()
	}
	return &c.user
}

// from returns the address that the caller's wrong passwords count against. That of the socket and
// of a forwarded call is loopback.
func (c *caller) from() netip.Addr {
	if from, err := netip.ParseAddrPort(c.address); err == nil {
		return from.Addr()
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

// title names the caller in the log.
func (c *caller) title() string {
	switch {
	case c.node != "" && c.user.Name != "":
		return c.user.Name + " by way of " + c.node
	case c.node != "":
		return "local administrator of " + c.node
	case c.local:
		return "local administrator"
	case c.user.Backend != "" && c.user.External():
		return c.user.Name + " (" + c.user.Origin() + ")"
	}
	return c.user.Name
}

// sees reports whether the caller has permissions in a vhost, or the tag free.
func (c *caller) sees(vhost string, free tag) bool {
	return c.has(free) || c.user.AllowsVHost(vhost)
}

// visible returns sees for one tag. It caches the last result: lists are sorted by vhost.
func (c *caller) visible(free tag) func(vhost string) bool {
	last, known, sees := "", false, false
	return func(vhost string) bool {
		if !known || vhost != last {
			last, known, sees = vhost, true, c.sees(vhost, free)
		}
		return sees
	}
}

type callerKey struct{}

// callerOf returns the caller of a request. For PeerServices that is another node.
func callerOf(ctx context.Context) *caller {
	if c, ok := ctx.Value(callerKey{}).(*caller); ok {
		return c
	}
	return &caller{} // outside of a request; this caller has no rights
}

// fromPeer reports whether a request came through PeerServices.
func fromPeer(ctx context.Context) bool { return callerOf(ctx).node != "" }

// peerCaller returns the caller that another node names in the metadata of its request.
func peerCaller(ctx context.Context) *caller {
	md, _ := metadata.FromIncomingContext(ctx)
	name := cmp.Or(first(md.Get(userHeader)), first(md.Get(binaryUserHeader)))
	return &caller{
		user:    auth.Identity{Name: name, Backend: cmp.Or(first(md.Get(ownerHeader)), first(md.Get(namespaceHeader)))},
		ownOnly: len(md.Get(ownerHeader)) > 0,
		node:    cmp.Or(first(md.Get(nodeHeader)), "another node"),
	}
}

// Metadata keys that tell another node on whose behalf a call is made.
const (
	userHeader = "brokerd-user"
	nodeHeader = "brokerd-node"
	// binaryUserHeader replaces userHeader for a name that is not printable ASCII, which gRPC
	// refuses in other headers. Older nodes ignore it and do not learn the name.
	binaryUserHeader = "brokerd-user-bin"
	// ownerHeader limits the call to the user's own connections. Its value is the user's namespace.
	ownerHeader = "brokerd-owner"
	// namespaceHeader has the same value and limits nothing. The user's quotas depend on it.
	namespaceHeader = "brokerd-namespace-bin"
)

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

// identify authenticates a caller. Errors: UNAUTHENTICATED, PERMISSION_DENIED without a tag.
func (s *Server) identify(ctx context.Context) (*caller, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil, status.Error(codes.Unauthenticated, "the connection has no address")
	}
	c := &caller{address: p.Addr.String()}
	if p.Addr.Network() == "unix" {
		c.local, c.address = true, "admin.sock"
		return c, nil
	}
	given, err := credentialsOf(ctx, p)
	if err != nil {
		s.log.Warn("admin login refused", "address", c.address, "error", err)
		s.opts.Broker.Records().Audit().Refused("", c.address, "gRPC", err)
		return nil, err
	}
	given.Address, given.Loopback, given.Repeatable = c.from(), socket.IsLoopback(p.Addr), true
	// A login may wait for the cluster, under a lock that gRPC needs in order to stop.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.running, cancel)()
	u, err := s.opts.Broker.Login(audit.WithActor(ctx, c.actor()), given)
	if err != nil {
		s.log.Warn("admin login refused", "address", c.address, "error", err)
		return nil, loginStatus(given, err)
	}
	c.user = *u
	if !c.has(anyTag) {
		err := fmt.Errorf("user '%s' has none of the tags %s", c.user.Name, anyTag)
		s.opts.Broker.Records().Audit().Refused(c.user.Name, c.address, "gRPC", err)
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	return c, nil
}

// credentialsOf returns the password or token of a call, or else the name in its certificate.
func credentialsOf(ctx context.Context, p *peer.Peer) (c auth.Credentials, _ error) {
	md, _ := metadata.FromIncomingContext(ctx)
	if given := md.Get("authorization"); len(given) > 0 {
		var ok bool
		if scheme, token, _ := strings.Cut(given[0], " "); strings.EqualFold(scheme, "bearer") {
			c.Password, c.Bearer, ok = token, true, true
		} else {
			c.Name, c.Password, ok = basic(given[0])
		}
		if !ok || len(given) > 1 {
			return c, status.Error(codes.Unauthenticated, "metadata authorization: want one value "+authorizationForms)
		}
		return c, nil
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.VerifiedChains) == 0 {
		return c, status.Error(codes.Unauthenticated, "credentials are needed: metadata authorization with "+authorizationForms)
	}
	return auth.Credentials{Name: info.State.PeerCertificates[0].Subject.CommonName, Verified: true}, nil
}

const authorizationForms = `"Basic" and base64 of user:password, or "Bearer" and a token`

// loginStatus is what the client learns of a failed login. The cause is only for the log.
func loginStatus(given auth.Credentials, cause error) error {
	switch {
	case errors.Is(cause, auth.ErrLoginDelayed):
		return status.Error(codes.Unavailable, auth.ErrLoginDelayed.Error())
	case given.Bearer:
		return status.Error(codes.Unauthenticated, "login refused: the access token is not accepted, and the node's log says why")
	case given.Verified:
		return status.Errorf(codes.Unauthenticated, "login refused: the certificate's common name '%s' is no user who may log in from here", given.Name)
	}
	return status.Error(codes.Unauthenticated, "login refused: wrong user or password, or a user who may only log in from this machine")
}

// basic splits the credentials of HTTP's basic authentication.
func basic(header string) (user, password string, ok bool) {
	scheme, encoded, _ := strings.Cut(header, " ")
	if !strings.EqualFold(scheme, "basic") {
		return "", "", false
	}
	raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
	if err != nil {
		return "", "", false
	}
	return strings.Cut(string(raw), ":")
}
