package ctl

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// arguments reads --argument for queues or exchanges. It only warns of a name that is nearly the
// broker's, because applications may have arguments of their own.
func (c *Call) arguments(of definitions.Kind) (fields, error) {
	arguments, err := c.table("argument")
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		if meant := definitions.MeantArgument(of, name); meant != "" {
			c.Warn("the argument %q has no effect; did you mean %s?", name, meant)
		}
	}
	return arguments, err
}

// withMeantKeys adds the nearest name for each unknown key to the refusal of a policy.
func (c *Call) withMeantKeys(err error, p *adminv1.Policy) error {
	if status.Code(err) != codes.InvalidArgument {
		return err
	}
	var keys map[string]json.RawMessage
	_ = json.Unmarshal([]byte(p.GetDefinition()), &keys) // anything but an object has no keys
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if meant := definitions.MeantPolicyKey(key); meant != "" {
			err = fmt.Errorf("%w; for %q, did you mean %s?", client.Explain(err, c.Target), key, meant)
		}
	}
	return err
}
