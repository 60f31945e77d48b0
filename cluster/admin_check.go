package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/internal/redact"
)

// The Check functions let a caller, such as an import, find every mistake before making the first
// change. They inspect only their arguments, not the metadata. They return *ArgumentError or, for
// exchanges, queues and bindings, the *wire.Error that a client would get.

// CheckVHost checks a vhost as PutVHost does, except for CheckPlainTags.
func CheckVHost(v *meta.VHost) error {
	if err := checkName("vhost", "name", v.Name); err != nil {
		return err
	}
	if len(v.Description) > maxDescription || !utf8.ValidString(v.Description) {
		return argumentError("vhost", "description", v.Description, fmt.Sprintf("at most %d bytes of UTF-8", maxDescription))
	}
	return cmp.Or(checkTags("vhost", v.Tags), checkQueueTypeName("vhost", "default_queue_type", v.DefaultQueueType))
}

// CheckOwner checks the name of an owner of objects; see meta.ManagedBy.
func CheckOwner(name string) error { return checkName("definitions", "owner", name) }

// CheckUser checks a user as PutUser does, except for CheckPlainTags, and without the cost of hashing.
func CheckUser(name string, s Secret, tags []string) error {
	return cmp.Or(checkName("user", "name", name), checkTags("user", tags), s.check())
}

// CheckPermission checks the expressions of a permission.
func CheckPermission(p *meta.Permission) error {
	return cmp.Or(checkPattern("permission", "configure", p.Configure),
		checkPattern("permission", "write", p.Write),
		checkPattern("permission", "read", p.Read))
}

// CheckTopicPermission checks the exchange's name and the expressions of a topic permission.
func CheckTopicPermission(p *meta.TopicPermission) error {
	// Expand first, because {username} alone is not a valid pattern.
	return cmp.Or(checkName("topic permission", "exchange", p.Exchange),
		checkPattern("topic permission", "write", auth.ExpandTopic(p.Write, p.User, p.VHost)),
		checkPattern("topic permission", "read", auth.ExpandTopic(p.Read, p.User, p.VHost)))
}

// CheckPolicy validates a policy or operator policy. For an invalid value in the definition,
// ArgumentError.Field is its key.
func CheckPolicy(ctx context.Context, p *meta.Policy) error {
	if err := checkName("policy", "name", p.Name); err != nil {
		return err
	}
	validate := policy.Validate
	if Restores(ctx) {
		validate = policy.ValidateStored
	}
	err := validate(p)
	var wrong *policy.Error
	if !errors.As(err, &wrong) {
		return err
	}
	entity := "policy"
	if p.Operator {
		entity = "operator policy"
	}
	return &ArgumentError{Entity: entity, Field: wrong.Field, Value: wrong.Got, Want: wrong.Want}
}

// CheckParameter checks a runtime parameter as PutParameter does.
func CheckParameter(ctx context.Context, p *meta.Parameter) error {
	if err := checkParameter(ctx, p); err != nil {
		return err
	}
	if !json.Valid(p.Value) {
		return argumentError("parameter", "value", redact.Passwords(string(p.Value)), "JSON")
	}
	if p.Component == losses.IntentComponent && !Restores(ctx) {
		if _, err := losses.ParseIntent(p.Value); err != nil {
			return argumentError("parameter", "value", redact.Passwords(string(p.Value)), err.Error())
		}
	}
	if p.HoldsUndoDefaults() && !Restores(ctx) {
		if _, want := policy.ParseUndoDefaults(p.Value); want != nil {
			return argumentError("parameter", "value", redact.Passwords(string(p.Value)), want.Error())
		}
	}
	if p.Component != VHostLimitsComponent {
		return nil
	}
	l, err := ParseLimits(p.Value)
	if err != nil {
		return argumentError("parameter", "value", redact.Passwords(string(p.Value)), "a JSON object of integers")
	}
	return CheckVHostLimits(l)
}

// CheckVHostLimits refuses limits that vhosts do not have.
func CheckVHostLimits(l Limits) error { return checkLimits(VHostLimitsComponent, l) }

// CheckUserLimits refuses limits that users do not have.
func CheckUserLimits(l Limits) error { return checkLimits(UserLimitsComponent, l) }

// checkResourceName refuses names that the broker would change or could not hold.
func checkResourceName(r resource) error {
	if r.name == "" || len(r.name) > maxName || strings.ContainsAny(r.name, "\r\n") {
		return argumentError(r.kind, "name", r.name, fmt.Sprintf("1 to %d bytes without line breaks", maxName))
	}
	return nil
}

// CheckExchange validates the declaration of a new exchange.
func CheckExchange(vhost string, s *ExchangeSpec) error {
	r := resource{kindExchange, s.Name, vhost}
	if err := cmp.Or(checkResourceName(r), checkExchangeType(s.Type)); err != nil {
		return err
	}
	return (&Access{vhost: vhost, user: auth.Identity{}.Elevate()}).checkNewExchange(r, s)
}

// CheckQueue validates the declaration of a new queue.
func CheckQueue(vhost string, s *QueueSpec) error {
	r := resource{kindQueue, s.Name, vhost}
	if err := checkResourceName(r); err != nil {
		return err
	}
	if reserved(s.Name) {
		return errReserved(r)
	}
	return (&Access{vhost: vhost, user: auth.Identity{}.Elevate()}).checkNewQueue(r, s)
}

// CheckBinding checks a binding from x to a queue of the given type, or to an exchange if that is
// empty.
func CheckBinding(x *meta.Exchange, s *BindingSpec, queueType string) error {
	if s.Source == "" {
		return errDefaultExchange
	}
	if len(s.RoutingKey) > maxName {
		return argumentError("binding", "routing_key", s.RoutingKey, fmt.Sprintf("at most %d bytes", maxName))
	}
	return checkBindingTo(x, s.RoutingKey, s.Arguments, queueType)
}
