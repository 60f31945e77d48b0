package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Live returns the keys that can change while a node runs, with their values as written.
func (c *Config) Live() map[string]string {
	values := make(map[string]string)
	for i := range keys {
		if k := &keys[i]; k.Live {
			values[k.Name] = k.format(c).String()
		}
	}
	return values
}

// Adjusted returns a copy of c with new values for live keys. The error is an Errors.
func (c *Config) Adjusted(values map[string]string) (*Config, error) {
	changed := *c
	var problems Errors
	for _, name := range slices.Sorted(maps.Keys(values)) {
		k := findKey(name)
		var err error
		switch {
		case k == nil:
			problems = append(problems, unknownKey(name, Source{}))
			continue
		case !k.Live:
			err = errors.New("cannot change while the node runs")
		case k.Name == "memory.limit" && changed.lowerWatermark(values[name]):
		default:
			if err = k.parse(&changed, scalar(values[name])); err != nil {
				err = fmt.Errorf("%w; allowed: %s", err, k.allowed)
			}
		}
		if err != nil {
			shown := values[name]
			if k.Secret {
				shown = ""
			}
			problems = append(problems, &Error{Key: name, Value: shown, Text: err.Error()})
		}
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return &changed, nil
}
