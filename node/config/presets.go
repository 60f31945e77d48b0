package config

import (
	"bufio"
	"fmt"
	"io"
)

// Presets are values, by key, that take the place of the defaults.
type Presets map[string]Preset

// Preset is one such value.
type Preset struct {
	Value  any // a string or a []string, as one would write it
	Source Source
}

// Config returns the configuration of p alone, without a file, environment or flags. The error is
// an Errors.
func (p Presets) Config() (*Config, error) {
	return build(newViper(), p, func(*Key) Source { return Source{} })
}

// WriteKeys writes the keys that p has as a file that Load accepts. It includes secret values.
func (c *Config) WriteKeys(w io.Writer, p Presets) error {
	out := bufio.NewWriter(w)
	var sections layout
	for i := range keys {
		k := &keys[i]
		if _, ok := p[k.Name]; ok {
			indent, leaf := sections.enter(out, k.Name)
			fmt.Fprintf(out, "%s%s: %s\n", indent, leaf, yamlText(k.format(c)))
		}
	}
	return out.Flush()
}
