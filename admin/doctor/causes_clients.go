package doctor

import (
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/changes"
	"github.com/brokerd/brokerd/frontend"
)

// The texts here have no expressions and no values, which only administrators may read.

// ofClient returns the changes that have taken away what a client was last refused.
func (f *causeFinder) ofClient(failed frontend.Failures) (list causeList) {
	switch {
	case failed.Login != "":
		return f.ofLogin(failed.Login)
	case !failed.Denied:
		return f.ofMissing(failed.VHost, failed.Missing)
	case failed.VHost != "":
		return f.ofRights(failed.VHost, failed.User)
	}
	for v := range f.broker.State().VHosts() { // it was not let into any
		if f.broker.State().Permission(failed.User, v.Name) == nil {
			list = append(list, f.ofRights(v.Name, failed.User)...)
		}
	}
	return list
}

func (f *causeFinder) ofLogin(user string) (list causeList) {
	for _, c := range f.recent("", changes.Logins) {
		switch {
		case c.Entity().(*meta.User).Name != user:
		case c.Deleted():
			list = append(list, cause{c.Time, fmt.Sprintf("user '%s' was deleted", user)})
		default:
			list = append(list, cause{c.Time, fmt.Sprintf("the password of user '%s' was set", user)})
		}
	}
	return list
}

func (f *causeFinder) ofRights(vhost, user string) (list causeList) {
	for _, c := range f.recent(vhost, changes.Rights) {
		if p, ok := c.Entity().(*meta.Permission); ok && p.User == user {
			list = append(list, permissionChange(c))
		}
		if p, ok := c.Entity().(*meta.TopicPermission); ok && p.User == user {
			text := fmt.Sprintf("the topic permissions of user '%s' on exchange '%s' were %s", user, p.Exchange, verbOf(c))
			list = append(list, cause{c.Time, text})
		}
	}
	return list
}

// ofReaders returns the changes since which a user may no longer consume from a queue.
func (f *causeFinder) ofReaders(vhost, queue string) (list causeList) {
	reads := func(p *meta.Permission) bool {
		if p == nil {
			return false
		}
		if f.matchers[p.Read] == nil {
			f.matchers[p.Read] = auth.Matcher(p.Read)
		}
		return f.matchers[p.Read](queue)
	}
	for _, c := range f.recent(vhost, changes.Rights) {
		before, _ := c.Before.(*meta.Permission)
		after, _ := c.After.(*meta.Permission)
		if reads(before) && !reads(after) && !reads(f.broker.State().Permission(before.User, vhost)) {
			list = append(list, permissionChange(c))
		}
	}
	return list
}

func permissionChange(c changes.Change) cause {
	before := c.Before.(*meta.Permission)
	subject := fmt.Sprintf("the permissions of user '%s' in vhost '%s'", before.User, before.VHost)
	after, kept := c.After.(*meta.Permission)
	if !kept {
		return cause{c.Time, subject + " were removed"}
	}
	var parts []string
	if before.Configure != after.Configure {
		parts = append(parts, "configure")
	}
	if before.Write != after.Write {
		parts = append(parts, "write")
	}
	if before.Read != after.Read {
		parts = append(parts, "read")
	}
	return cause{c.Time, subject + " were changed: " + strings.Join(parts, ", ")}
}

// ofLimits returns the changes of the limits of a user or a vhost.
func (f *causeFinder) ofLimits(user bool, name string) causeList {
	if user {
		return f.ofParameter("", cluster.UserLimitsComponent, name)
	}
	return f.ofParameter(name, cluster.VHostLimitsComponent, cluster.VHostLimitsName)
}

func (f *causeFinder) ofParameter(vhost, component, name string) (list causeList) {
	for _, c := range f.recent(vhost, changes.Parameters) {
		if p := c.Entity().(*meta.Parameter); p.Component == component && p.Name == name {
			list = append(list, cause{c.Time, fmt.Sprintf("the %s parameter '%s' was %s", component, name, verbOf(c))})
		}
	}
	return list
}
