package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
)

// Limit names a limit, as RabbitMQ does.
type Limit string

// The supported limits (docs/behaviour.md 15.8).
const (
	MaxConnections Limit = "max-connections" // of a vhost, or of a user in all vhosts
	MaxQueues      Limit = "max-queues"      // of a vhost
	MaxChannels    Limit = "max-channels"    // of a user in all vhosts

	// The quotas, see package quota.
	MaxPublishRate      Limit = "max-publish-rate"       // of a vhost, or of a user in all vhosts
	MaxPublishBytesRate Limit = "max-publish-bytes-rate" // likewise
	MaxStoredBytes      Limit = "max-stored-bytes"       // of a vhost
)

// Limits maps limits to their values. A missing or negative value means no limit; 0 allows nothing.
type Limits map[Limit]int64

// reached returns limit k and reports whether n has reached it.
func (l Limits) reached(k Limit, n int) (limit int64, reached bool) {
	limit, ok := l[k]
	return limit, ok && limit >= 0 && int64(n) >= limit
}

// Limits are stored as runtime parameters. A vhost's limits are where RabbitMQ's definitions have
// them. A user's limits are a global parameter named after the user.
const (
	VHostLimitsComponent = "vhost-limits"
	VHostLimitsName      = "limits"
	UserLimitsComponent  = "user-limits"
)

// limitsOf are the limits that a component may have.
var limitsOf = map[string][]string{
	VHostLimitsComponent: {string(MaxConnections), string(MaxQueues), string(MaxPublishRate), string(MaxPublishBytesRate), string(MaxStoredBytes)},
	UserLimitsComponent:  {string(MaxConnections), string(MaxChannels), string(MaxPublishRate), string(MaxPublishBytesRate)},
}

// LimitNames lists the limits of a component, for error messages.
func LimitNames(component string) string { return strings.Join(limitsOf[component], ", ") }

// limitsParameter returns where the limits of a vhost or user are stored, without their value.
func limitsParameter(component, of string) meta.Parameter {
	if component == VHostLimitsComponent {
		return meta.Parameter{VHost: of, Component: component, Name: VHostLimitsName}
	}
	return meta.Parameter{Component: component, Name: of}
}

// limited reports whether p holds limits, and returns the vhost or user to which they apply.
func limited(p *meta.Parameter) (of quota.Owner, ok bool) {
	switch {
	case p.Component == VHostLimitsComponent && p.Name == VHostLimitsName && p.VHost != "":
		return quota.Owner{Name: p.VHost}, true
	case p.Component == UserLimitsComponent && p.VHost == "":
		return quota.Owner{User: true, Name: p.Name}, true
	}
	return of, false
}

// ParseLimits decodes the value of a parameter with limits: a JSON object of integers.
func ParseLimits(value []byte) (Limits, error) {
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(value, &raw); err != nil {
		return nil, fmt.Errorf("limits: %w", err)
	}
	if raw == nil {
		return nil, errors.New("limits: not a JSON object")
	}
	limits := make(Limits, len(raw))
	for name, v := range raw {
		n, err := strconv.ParseInt(string(bytes.TrimSpace(v)), 10, 64)
		if err != nil { // 100.0 is an integer, too
			var f *float64
			ok := json.Unmarshal(v, &f) == nil && f != nil
			if ok {
				n, ok = wire.Double(*f).Whole()
			}
			if !ok {
				return nil, fmt.Errorf("limit %q: %q is no integer: want 0 or more, or -1 for no limit", name, v)
			}
		}
		limits[Limit(name)] = n
	}
	return limits, nil
}

// storedLimits decodes limits from the state, which were checked before they got there.
func storedLimits(p *meta.Parameter) Limits {
	if p == nil {
		return nil
	}
	limits, _ := ParseLimits(p.Value)
	return limits
}

// checkLimits returns an *ArgumentError unless the component has all of these limits.
func checkLimits(component string, l Limits) error {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		if !slices.Contains(limitsOf[component], string(name)) {
			return argumentError(component, "limit", string(name), "one of "+LimitNames(component))
		}
	}
	return nil
}

// Binding returns l without the negative limits, which limit nothing.
func (l Limits) Binding() Limits {
	set := maps.Clone(l)
	maps.DeleteFunc(set, func(_ Limit, n int64) bool { return n < 0 })
	return set
}

// json returns the limits as a JSON object, nil if there are none.
func (l Limits) json() []byte {
	if len(l) == 0 {
		return nil
	}
	value, err := json.Marshal(l)
	if err != nil {
		panic(err) // a map of strings to integers always has a JSON form
	}
	return value
}

// VHostLimits returns the limits of a vhost.
func (b *Broker) VHostLimits(vhost string) Limits {
	return storedLimits(b.State().Parameter(vhost, VHostLimitsComponent, VHostLimitsName))
}

// UserLimits returns the limits of a user.
func (b *Broker) UserLimits(user string) Limits {
	return storedLimits(b.State().Parameter("", UserLimitsComponent, user))
}
