package ctl

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/internal/units"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// fields are headers or arguments.
type fields = map[string]*adminv1.Value

func setText(v *adminv1.Value, s string) { v.Kind = &adminv1.Value_StringValue{StringValue: s} }

// pairs reads a repeatable flag of k=v or k:=JSON. adjust may change the value that was guessed for
// the first form.
func (c *Call) pairs(flag string, adjust func(name, typed string, v *adminv1.Value) error) (fields, error) {
	m, err := client.ParseArguments(c.list(flag))
	if err != nil {
		return nil, Usagef("--%s: %w", flag, err)
	}
	for _, pair := range c.list(flag) {
		name, typed, _ := strings.Cut(pair, "=")
		if strings.HasSuffix(name, ":") {
			continue
		}
		if err := adjust(name, typed, m[name]); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// code matches digits that are no amount, such as a postal code or a phone number.
var code = regexp.MustCompile(`^[0+][0-9]+$`)

// headers reads the headers of a message, or the arguments of a binding, which are compared with them.
// A code is text, but 0.4.0 made it a number.
func (c *Call) headers(flag string) (fields, error) {
	return c.pairs(flag, func(name, typed string, v *adminv1.Value) error {
		if !code.MatchString(typed) {
			return nil
		}
		number, err := c.Like04()
		if !number {
			setText(v, typed)
		}
		return err
	})
}

// wantedHeaders reads --header for a filter. A number also matches its usual text. Any other spelling
// must stay text, which also matches its number, except on a node before 0.5.0.
func (c *Call) wantedHeaders() (fields, error) {
	return c.pairs("header", func(_, typed string, v *adminv1.Value) error {
		if fmt.Sprint(client.Plain(v)) == typed {
			return nil
		}
		err := c.learnDialect()
		if c.dialect != dialectOldNode {
			setText(v, typed)
		}
		return err
	})
}

// table reads arguments or policy keys. It converts durations and sizes to the forms of RabbitMQ,
// and leaves all else for the broker to judge.
func (c *Call) table(flag string) (fields, error) {
	return c.pairs(flag, func(name, _ string, v *adminv1.Value) error {
		key, prefixed := strings.CutPrefix(name, "x-")
		converted := units.OfKey(key, v.GetStringValue())
		if converted != nil && flag == "argument" && !prefixed {
			// The argument is the application's own, so 0.4.0 has accepted and stored its text.
			if old, err := c.Like04(); old || err != nil {
				return err
			}
		}
		switch converted := converted.(type) {
		case string:
			setText(v, converted)
		case int64:
			v.Kind = &adminv1.Value_IntValue{IntValue: converted}
		}
		return nil
	})
}

// rabbitAge writes a duration with one of RabbitMQ's units. It returns any other text as it is.
func rabbitAge(text string) string {
	if age, ok := units.OfKey("max-age", text).(string); ok {
		return age
	}
	return text
}
