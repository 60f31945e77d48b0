package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster/auth"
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

// title names the caller in the log.
func (c *caller) title() string {
	switch {
	case c.node != "" && c.user.Name != "":
		return c.user.Name + " by way of " + c.node
	case c.node != "":
		return "local administrator of " + c.node
	case c.local:
		return "local administrator"
	}
	return c.user.Name
}

type callerKey struct{}

// callerOf returns the caller of a request. For PeerServices that is another node.
func (a *api) callerOf(ctx context.Context) *caller {
	if c, ok := ctx.Value(callerKey{}).(*caller); ok {
		return c
	}
	if !a.trusted {
		return &caller{} // unreachable; this caller has no rights
	}
	md, _ := metadata.FromIncomingContext(ctx)
	name := cmp.Or(first(md.Get(userHeader)), first(md.Get(binaryUserHeader)))
	return &caller{
		user:    auth.Identity{Name: name, Backend: first(md.Get(ownerHeader))},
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
	// ownerHeader limits the call to the user's own connections. Its value is the user's backend.
	ownerHeader = "brokerd-owner"
)

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

// maxLogins bounds concurrent password checks, each of which takes about 20 ms of CPU.
const maxLogins = 4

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
	u, err := s.login(ctx, p, socket.IsLoopback(p.Addr))
	if err != nil {
		s.log.Warn("admin login refused", "address", c.address, "error", err)
		return nil, err
	}
	c.user = *u
	if !c.has(anyTag) {
		return nil, status.Errorf(codes.PermissionDenied, "user '%s' has none of the tags %s", c.user.Name, anyTag)
	}
	return c, nil
}

// login checks credentials, or else the client's certificate.
func (s *Server) login(ctx context.Context, p *peer.Peer, loopback bool) (*auth.Identity, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	if given := md.Get("authorization"); len(given) > 0 {
		user, password, ok := basic(given[0])
		if !ok || len(given) > 1 {
			return nil, status.Error(codes.Unauthenticated, "metadata authorization: want one value \"Basic\" and base64 of user:password")
		}
		select {
		case s.logins <- struct{}{}:
			defer func() { <-s.logins }()
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		}
		u, err := s.opts.Broker.Authenticate(user, password, loopback)
		if errors.Is(err, auth.ErrLoginDelayed) {
			return nil, status.Error(codes.Unavailable, err.Error())
		}
		if err != nil {
			s.log.Debug("admin login refused", "user", user, "error", err)
			return nil, status.Error(codes.Unauthenticated, "login refused: wrong user or password, or a user who may only log in from this machine")
		}
		return u, nil
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.VerifiedChains) == 0 {
		return nil, status.Error(codes.Unauthenticated, "credentials are needed: metadata authorization with \"Basic\" and base64 of user:password")
	}
	name := info.State.PeerCertificates[0].Subject.CommonName
	u, err := s.opts.Broker.AuthenticateExternal(name, loopback)
	if err != nil {
		return nil, status.Errorf(codes.Unauthenticated, "login refused: the certificate's common name '%s' is no user who may log in from here", name)
	}
	return u, nil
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
