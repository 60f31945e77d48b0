package ctl

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/internal/units"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// pairs reads a repeatable flag of k=v or k:=JSON. adjust may change the value that was guessed for
// the first form.
func (c *Call) pairs(flag string, adjust func(name, typed string, v *adminv1.Value)) (map[string]*adminv1.Value, error) {
	m, err := client.ParseArguments(c.list(flag))
	if err != nil {
		return nil, Usagef("--%s: %w", flag, err)
	}
	for _, pair := range c.list(flag) {
		if name, typed, _ := strings.Cut(pair, "="); !strings.HasSuffix(name, ":") {
			adjust(name, typed, m[name])
		}
	}
	return m, nil
}

// code matches digits that are no amount, such as a postal code or a phone number.
var code = regexp.MustCompile(`^[0+][0-9]+$`)

// headers reads --header for a message.
func (c *Call) headers() (map[string]*adminv1.Value, error) { return c.pairs("header", keepCode) }

func keepCode(_, typed string, v *adminv1.Value) {
	if code.MatchString(typed) {
		v.Kind = &adminv1.Value_StringValue{StringValue: typed}
	}
}

// wantedHeaders reads --header for a filter. A number also matches its usual text, so any other
// spelling must stay text.
func (c *Call) wantedHeaders() (map[string]*adminv1.Value, error) {
	if c.Changed("header") && len(c.list("header")) == 0 { // pflag drops a sole empty value
		return nil, emptyFilter("header")
	}
	return c.pairs("header", func(_, typed string, v *adminv1.Value) {
		if fmt.Sprint(client.Plain(v)) != typed {
			v.Kind = &adminv1.Value_StringValue{StringValue: typed}
		}
	})
}

// table reads arguments or policy keys. It converts durations and sizes to the forms of RabbitMQ,
// and leaves all else for the broker to judge.
func (c *Call) table(flag string) (map[string]*adminv1.Value, error) {
	return c.pairs(flag, func(name, _ string, v *adminv1.Value) {
		switch converted := units.OfKey(strings.TrimPrefix(name, "x-"), v.GetStringValue()).(type) {
		case string:
			v.Kind = &adminv1.Value_StringValue{StringValue: converted}
		case int64:
			v.Kind = &adminv1.Value_IntValue{IntValue: converted}
		}
	})
}

// rabbitAge writes a duration with one of RabbitMQ's units. It returns any other text as it is.
func rabbitAge(text string) string {
	if age, ok := units.OfKey("max-age", text).(string); ok {
		return age
	}
	return text
}
