package exchange

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestSiteAdmits(t *testing.T) {
	t.Parallel()
	here := Site{"host", "/", "1"}
	from := func(s Site) wire.Value { return wire.TableValue(s.Fields()) }
	other := from(Site{"other", "/", ""})
	for name, c := range map[string]struct {
		trail wire.Value
		want  bool
	}{
		"no list":                  {wire.String("x"), true},
		"hops left":                {wire.ArrayValue(other, wire.Bool(true)), true},
		"no hops left":             {wire.ArrayValue(other, other, other), false},
		"loop":                     {wire.ArrayValue(other, from(here)), false},
		"loop noted by RabbitMQ":   {wire.ArrayValue(from(Site{"host", "/", ""})), false},
		"renamed clone":            {wire.ArrayValue(from(Site{"clone", "/", "1"})), true},
		"other vhost":              {wire.ArrayValue(from(Site{"host", "v", "1"})), true},
		"cluster of an equal name": {wire.ArrayValue(from(Site{"host", "/", "2"})), true},
	} {
		if got := here.Admits(wire.Table{{Name: ReceivedFromHeader, Value: c.trail}}.Encode(), 3); got != c.want {
			t.Errorf("%s: admitted %v, want %v", name, got, c.want)
		}
	}
}
