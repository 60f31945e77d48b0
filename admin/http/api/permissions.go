package api

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func showPermission(p *meta.Permission, only *columns) *object {
	o := newObject(only, 5)
	o.add("user", p.User)
	o.add("vhost", p.VHost)
	o.add("configure", p.Configure)
	o.add("write", p.Write)
	o.add("read", p.Read)
	o.addOwner(p.ManagedBy)
	return o
}

// inPath reports whether user and vhost match the path, as far as it names them.
func (c *call) inPath(user, vhost string) bool {
	u, oneUser := c.params["user"]
	v, oneVHost := c.params["vhost"]
	return (!oneUser || u == user) && (!oneVHost || v == vhost)
}

func listPermissions(c *call) (any, error) {
	if err := c.existingUser(); err != nil {
		return nil, err
	}
	match := func(p *meta.Permission) bool { return c.inPath(p.User, p.VHost) }
	return answerItems(c, where(c.state().Permissions(), match), showPermission)
}

func getPermission(c *call) (any, error) {
	p := c.state().Permission(c.params["user"], c.params["vhost"])
	if p == nil {
		return nil, errNotFound
	}
	return showPermission(p, nil), nil
}

func needUserAndVHost(c *call) error {
	if c.state().User(c.params["user"]) == nil || c.state().VHost(c.params["vhost"]) == nil {
		return bad("vhost_or_user_not_found")
	}
	return nil
}

func putPermission(c *call) (any, error) {
	f := c.fields("configure", "write", "read")
	f.err = cmp.Or(f.err, needUserAndVHost(c))
	p := &adminv1.Permission{User: c.params["user"], Vhost: c.params["vhost"],
		Configure: f.string("configure"), Write: f.string("write"), Read: f.string("read")}
	if f.err != nil {
		return nil, f.err
	}
	r, err := adminv1.NewPermissionServiceClient(c.admin).SetPermission(c.ctx(), &adminv1.SetPermissionRequest{Permission: p})
	return created(r.GetCreated()), err
}

func deletePermission(c *call) (any, error) {
	if _, err := getPermission(c); err != nil {
		return nil, err
	}
	_, err := adminv1.NewPermissionServiceClient(c.admin).ClearPermission(c.ctx(), &adminv1.ClearPermissionRequest{
		User: c.params["user"], Vhost: c.params["vhost"]})
	return nil, err
}

func (c *call) topicPermissions() []*meta.TopicPermission {
	match := func(p *meta.TopicPermission) bool { return c.inPath(p.User, p.VHost) }
	return slices.Collect(where(c.state().TopicPermissions(), match))
}

func showTopicPermission(p *meta.TopicPermission, only *columns) *object {
	o := newObject(only, 5)
	o.add("user", p.User)
	o.add("vhost", p.VHost)
	o.add("exchange", p.Exchange)
	o.add("write", p.Write)
	o.add("read", p.Read)
	o.addOwner(p.ManagedBy)
	return o
}

func listTopicPermissions(c *call) (any, error) {
	if err := c.existingUser(); err != nil {
		return nil, err
	}
	return answerItems(c, slices.Values(c.topicPermissions()), showTopicPermission)
}

func getTopicPermissions(c *call) (any, error) {
	if len(c.topicPermissions()) == 0 {
		return nil, errNotFound
	}
	return listTopicPermissions(c)
}

// putTopicPermission answers "created" only for the user's first topic permission in the vhost.
func putTopicPermission(c *call) (any, error) {
	f := c.fields("exchange", "write", "read")
	f.err = cmp.Or(f.err, needUserAndVHost(c))
	first := len(c.topicPermissions()) == 0
	p := &adminv1.TopicPermission{User: c.params["user"], Vhost: c.params["vhost"],
		Exchange: f.string("exchange"), Write: f.string("write"), Read: f.string("read")}
	if f.err != nil {
		return nil, f.err
	}
	_, err := adminv1.NewPermissionServiceClient(c.admin).SetTopicPermission(c.ctx(), &adminv1.SetTopicPermissionRequest{Permission: p})
	return created(first), err
}

// deleteTopicPermissions deletes the permission for one exchange, or for all.
func deleteTopicPermissions(c *call) (any, error) {
	if len(c.topicPermissions()) == 0 {
		return nil, errNotFound
	}
	_, err := adminv1.NewPermissionServiceClient(c.admin).ClearTopicPermission(c.ctx(), &adminv1.ClearTopicPermissionRequest{
		User: c.params["user"], Vhost: c.params["vhost"], Exchange: c.params["exchange"]})
	return nil, err
}
