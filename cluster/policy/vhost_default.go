package policy

import (
	"cmp"
	"encoding/json"
	"errors"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/pcre"
)

// VHostDefault is what a new vhost gets if its name matches: limits, an operator policy, or both.
type VHostDefault struct {
	VHosts string           `yaml:"vhosts,omitempty"` // a pattern
	Limits map[string]int64 `yaml:"limits,omitempty"` // only the first that match apply

	Policy     string         `yaml:"policy,omitempty"` // its name
	Pattern    string         `yaml:"pattern,omitempty"`
	ApplyTo    string         `yaml:"apply_to,omitempty"`
	Definition map[string]any `yaml:"definition,omitempty"`
}

// PolicyIn returns the operator policy for a vhost.
func (d *VHostDefault) PolicyIn(vhost string) *meta.Policy {
	definition, _ := json.Marshal(d.Definition) // Check refuses the result of a failure
	return &meta.Policy{VHost: vhost, Name: d.Policy, Operator: true, Pattern: cmp.Or(d.Pattern, ".*"), ApplyTo: cmp.Or(d.ApplyTo, "all"), Definition: definition}
}

// Check validates all but the limits.
func (d *VHostDefault) Check() error {
	switch err := pcre.Check(d.VHosts); {
	case err != nil, d.Policy == "" && d.Definition == nil:
		return err
	case d.Policy == "":
		return errors.New("a definition needs the name of its policy")
	}
	return Validate(d.PolicyIn("/"))
}
