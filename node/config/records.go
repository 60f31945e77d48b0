package config

import (
	"encoding/json"
	"errors"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"
)

const recordsType = "records"

// records is a list of sections with the fields of T, which has yaml tags in lower case. A variable
// or a preset gives the list as text, in YAML or JSON. check validates one record.
func records[T any](field func(*Config) *[]T, allowed string, check func(*T) error) kind {
	return kind{
		typ:     recordsType,
		allowed: allowed,
		parse: single(func(c *Config, s string) error {
			d := yaml.NewDecoder(strings.NewReader(s))
			d.KnownFields(true)
			var list []T
			if err := d.Decode(&list); err != nil && !errors.Is(err, io.EOF) {
				return errors.New(fileProblem(err))
			}
			for i := range list {
				if err := check(&list[i]); err != nil {
					return err
				}
			}
			*field(c) = list
			return nil
		}),
		format: func(c *Config) value {
			if len(*field(c)) == 0 {
				return scalar("")
			}
			var plain any
			text, _ := yaml.Marshal(*field(c)) // it was decoded from YAML
			_ = yaml.Unmarshal(text, &plain)
			return scalar(recordsText(plain))
		},
	}
}

// recordsText returns what viper has read for a key of records as one line.
func recordsText(raw any) string {
	if s, ok := raw.(string); ok {
		return s
	}
	text, err := json.Marshal(raw)
	if err != nil {
		return err.Error() // which is no list, and is reported as the value
	}
	return string(text)
}
