package admin

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maxExplainedVHosts bounds the requests that one explanation causes.
const maxExplainedVHosts = 100

func (svc *nodeService) ExplainLogin(ctx context.Context, r *adminv1.ExplainLoginRequest) (*adminv1.ExplainLoginResponse, error) {
	switch {
	case r.GetName() == "" && r.GetSecret() == "":
		return nil, violation("name", "want a name, or a token as the secret")
	case r.GetVhost() == "" && r.GetQueue()+r.GetExchange() != "":
		return nil, violation("vhost", "want the virtual host of the queue or exchange")
	case r.GetExchange() == "" && r.GetRoutingKey() != "":
		return nil, violation("exchange", "want the exchange of the routing key")
	}
	if out, done, err := forward(ctx, svc.peers, r.GetNode(), adminv1.NodeServiceClient.ExplainLogin, r); done {
		return out, err
	}
	c := auth.Credentials{Name: r.GetName(), Password: r.GetSecret(), Verified: r.GetSecret() == "", Bearer: r.GetName() == "",
		Address: callerOf(ctx).from(), Trace: new(auth.Trace)}
	if c.ClientID = r.GetClientId(); c.ClientID != "" {
		c.VHost = r.GetVhost()
	}
	out := &adminv1.ExplainLoginResponse{}
	if id, err := svc.broker.Backends().Login(ctx, c); err != nil {
		out.Cause = text(err.Error())
	} else {
		out = &adminv1.ExplainLoginResponse{Accepted: true, User: text(id.Name), Backend: id.Origin(), Tags: texts(id.Tags), Checks: svc.loginChecks(ctx, id, r)}
		out.Expires = expiryOf(id.Expires)
		if d, ok := id.Grants.(auth.Describer); ok {
			out.Rights = texts(d.Describe())
		}
		if svc.broker.OnlyLoopback(id) {
			c.Trace.Addf("the user is among loopback_users, and is refused from other machines")
		}
	}
	for _, s := range c.Trace.Steps {
		out.Steps = append(out.Steps, &adminv1.LoginStep{Backend: s.Backend, Text: text(s.Text)})
	}
	return out, nil
}

func expiryOf(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func (svc *nodeService) loginChecks(ctx context.Context, id *auth.Identity, r *adminv1.ExplainLoginRequest) (checks []*adminv1.LoginCheck) {
	add := func(allowed bool, verb any, kind, name string) {
		checks = append(checks, &adminv1.LoginCheck{Operation: text(fmt.Sprintf("%s %s '%s'", verb, kind, name)), Allowed: allowed})
	}
	vhost := r.GetVhost()
	if vhost == "" {
		for v := range svc.broker.State().VHosts() {
			add(id.AllowsVHost(v.Name), "open", "vhost", v.Name)
			if len(checks) > maxExplainedVHosts {
				break
			}
		}
		return firstOf(ctx, checks, maxExplainedVHosts, "virtual hosts")
	}
	add(id.AllowsVHost(vhost), "open", "vhost", vhost)
	for _, on := range []auth.Resource{{Kind: "queue", Name: r.GetQueue(), VHost: vhost}, {Kind: "exchange", Name: r.GetExchange(), VHost: vhost}} {
		for op := auth.Configure; op <= auth.Read && on.Name != ""; op++ {
			allowed := id.Allows(op, on)
			add(allowed, op, on.Kind, on.Name)
			if key := r.GetRoutingKey(); key != "" && on.Kind == "exchange" && op != auth.Configure {
				add(allowed && id.Grants.AllowsTopic(op, on, []byte(key)), op, "topic", key)
			}
		}
	}
	return checks
}

func (svc *nodeService) ClearLoginCache(ctx context.Context, r *adminv1.ClearLoginCacheRequest) (*adminv1.ClearLoginCacheResponse, error) {
	svc.broker.Backends().ClearCache()
	out := &adminv1.ClearLoginCacheResponse{}
	if !r.GetLocalOnly() {
		_, out.UnreachableNodes = askPeers(ctx, svc.peers, adminv1.NewNodeServiceClient, adminv1.NodeServiceClient.ClearLoginCache,
			&adminv1.ClearLoginCacheRequest{LocalOnly: true})
	}
	return out, nil
}

// mistakesOwner reports whether a node would take the external user to whose connections a call is
// limited for the stored user of that name. Such a node has no connections of external users.
func (p *peers) mistakesOwner(ctx context.Context, node string) bool {
	md, _ := metadata.FromOutgoingContext(ctx)
	owner, n := first(md.Get(ownerHeader)), p.broker.State().Node(node)
	return owner != "" && owner != auth.Internal && (n == nil || n.CommandVersion < meta.FeatureOwners)
}
