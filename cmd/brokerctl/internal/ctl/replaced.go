package ctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Some commands replace a whole object, as in RabbitMQ, and scripts rely on that. Each reads the object
// first, and afterwards names the settings that have ended because it was not given them. If the read
// fails, there is no such object, or the change fails as well.

// warnEnded names the settings, if there are any, that a replaced object no longer has.
func (c *Call) warnEnded(kind, name string, ended []string) {
	if len(ended) > 0 {
		c.Warn("%s %q no longer has %s: this command replaces all, so repeat what should stay", kind, name, strings.Join(ended, ", "))
	}
}

// omittedKeys returns the members that only the first of two JSON objects has.
func omittedKeys(before, after string) map[string]json.RawMessage {
	var was, is map[string]json.RawMessage
	_ = json.Unmarshal([]byte(before), &was) // any other value has no keys
	_ = json.Unmarshal([]byte(after), &is)
	maps.DeleteFunc(was, func(key string, _ json.RawMessage) bool { return is[key] != nil })
	return was
}

func (c *Call) endedByPolicy(p *adminv1.Policy) (ended []string) {
	r, _ := c.policies().GetPolicy(c.Ctx, &adminv1.GetPolicyRequest{Vhost: p.Vhost, Name: p.Name, Operator: p.Operator})
	old := r.GetPolicy()
	for key, value := range omittedKeys(old.GetDefinition(), p.Definition) {
		ended = append(ended, fmt.Sprintf("%s=%s", key, value))
	}
	slices.Sort(ended)
	if !c.Changed("priority") && old.GetPriority() != p.Priority {
		ended = append(ended, fmt.Sprintf("--priority=%d", old.GetPriority()))
	}
	if !c.Changed("apply-to") && cmp.Or(old.GetApplyTo(), p.ApplyTo) != p.ApplyTo {
		ended = append(ended, "--apply-to="+old.GetApplyTo())
	}
	return ended
}

// endedByParameter returns only keys, because their values may be secrets.
func (c *Call) endedByParameter(p *adminv1.Parameter) []string {
	r, _ := c.parameters().GetParameter(c.Ctx, &adminv1.GetParameterRequest{Vhost: p.Vhost, Component: p.Component, Name: p.Name})
	return slices.Sorted(maps.Keys(omittedKeys(r.GetParameter().GetValue(), p.Value)))
}

func (c *Call) endedByTags(user string, tags []string) (ended []string) {
	r, _ := c.Users().GetUser(c.Ctx, &adminv1.GetUserRequest{Name: user})
	for _, tag := range r.GetUser().GetTags() {
		if !slices.Contains(tags, tag) {
			ended = append(ended, "the tag "+tag)
		}
	}
	return ended
}

// endedByPermission is for expressions that are given as flags.
func (c *Call) endedByPermission(p *adminv1.Permission) (ended []string) {
	_, _ = c.PermissionPages(&adminv1.ListPermissionsRequest{Vhost: p.Vhost, User: p.User}).Each(func(old *adminv1.Permission) error {
		ended = slices.Concat(c.lifted("configure", old.Configure), c.lifted("write", old.Write), c.lifted("read", old.Read))
		return nil
	})
	return ended
}

func (c *Call) endedByTopicPermission(p *adminv1.TopicPermission) (ended []string) {
	r := &adminv1.ListTopicPermissionsRequest{Vhost: p.Vhost, User: p.User}
	_, _ = c.TopicPermissionPages(r).Each(func(old *adminv1.TopicPermission) error {
		if old.Exchange == p.Exchange {
			ended = slices.Concat(c.lifted("write", old.Write), c.lifted("read", old.Read))
		}
		return nil
	})
	return ended
}

// lifted names the former expression of a flag that now allows everything by default.
func (c *Call) lifted(flag, was string) []string {
	if c.Changed(flag) || was == anything {
		return nil
	}
	return []string{fmt.Sprintf("the restriction --%s='%s'", flag, was)}
}
