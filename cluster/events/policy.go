package events

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

func (p *Publisher) policyFields(of *meta.Policy) wire.Table {
	priority := wire.Int64(int64(of.Priority))
	if p.opts.OldHeaders() {
		priority = wire.Int32(of.Priority)
	}
	return wire.Table{textField("pattern", of.Pattern), textField("apply-to", of.ApplyTo),
		field("priority", priority), p.jsonField("definition", string(of.Definition))}
}

// queuePolicyEvents returns an event for each queue to which the policy of c applies or has applied.
func (p *Publisher) queuePolicyEvents(e *pendingEvent, c meta.Change) (all []description) {
	changed, ok := c.Entity().(*meta.Policy)
	if !ok || e.after == nil {
		return nil
	}
	// Compiling all policies is worth it only if this one names a queue.
	own := policy.Compile(func(yield func(*meta.Policy) bool) {
		if old, ok := c.Before.(*meta.Policy); yield(changed) && ok {
			yield(old)
		}
	}, false)
	applies := func(s *meta.State, q *meta.Queue) bool {
		effective := e.policiesOf(s, q.VHost).ForQueue(q.Name, q.Type)
		if changed.Operator {
			return effective.OperatorPolicy == changed.Name
		}
		return effective.Policy == changed.Name
	}
	for q := range e.after.QueuesIn(changed.VHost) {
		if q.Type == meta.TypeStore || !own.Matches(q.Name) || !applies(e.before, q) && !applies(e.after, q) {
			continue
		}
		all = append(all, setEvent("queue.policy.updated", "queue.policy.cleared", c,
			wire.Table{textField("name", q.Name), textField("vhost", q.VHost), textField("type", p.opts.QueueType(q.Type))},
			append(p.policyFields(changed), textField("policy_name", changed.Name))...)...)
	}
	return all
}

type vhostAt struct {
	state *meta.State
	name  string
}

// policiesOf compiles the policies of a vhost once for a batch of changes.
func (e *pendingEvent) policiesOf(s *meta.State, vhost string) *policy.Set {
	key := vhostAt{s, vhost}
	if e.policies[key] == nil {
		e.policies[key] = policy.Of(s, vhost)
	}
	return e.policies[key]
}

// jsonField shows a JSON object as a table. Any other value stays JSON text, and so does whatever
// an object nests, except for a list of texts in RabbitMQ's form.
func (p *Publisher) jsonField(name, text string) wire.Field {
	var object map[string]json.RawMessage
	if p.opts.OldHeaders() || json.Unmarshal([]byte(text), &object) != nil || object == nil {
		return textField(name, text)
	}
	var t wire.Table
	for _, key := range slices.Sorted(maps.Keys(object)) {
		if len(key) > block.MaxNameLen {
			return textField(name, text)
		}
		raw := string(object[key])
		v := wire.String(raw)
		var texts []string
		if n, err := json.Number(raw).Int64(); err == nil {
			v = wire.Int64(n)
		} else if raw == "true" || raw == "false" {
			v = wire.Bool(raw == "true")
		} else if strings.HasPrefix(raw, `"`) {
			_ = json.Unmarshal(object[key], &v.Str) // a part of valid JSON
		} else if p.opts.LikeRabbitMQ() && json.Unmarshal(object[key], &texts) == nil && texts != nil {
			v = listField(key, texts).Value
		}
		t = append(t, field(key, v))
	}
	return field(name, wire.TableValue(t))
}
