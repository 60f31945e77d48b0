package events

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

func TestKeysLikeRabbitMQ(t *testing.T) {
	r := newRig(t)
	r.opts.LikeRabbitMQ = func() bool { return true }
	r.bind("#")
	v := &meta.VHost{Name: "v"}
	r.StateChanged(nil, nil, []meta.Change{{After: v}, {Before: v, After: v}, {Before: v, After: &meta.VHost{Description: "new"}},
		{Before: &meta.Policy{}}, {Before: &meta.Policy{Operator: true}}, {Before: v}})
	const want = "exchange.created vhost.created vhost.updated policy.cleared parameter.cleared operator.policy.cleared " +
		"exchange.deleted vhost.deleted vhost.down"
	if got := r.keys(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestHeadersLikeRabbitMQ(t *testing.T) {
	double := func(x float64) wire.Value { return wire.Value{Kind: wire.KindDouble, Float: x} }
	table := wire.Table{textField("a\"\n", "\x01a"), textField("large", strings.Repeat("x", maxTerms)),
		field("é", wire.TableValue(wire.Table{flagField("", true), field("l", wire.ArrayValue(wire.Int32(-1), double(100), double(1000)))}))}
	for _, c := range []struct {
		key       string
		own, want wire.Field
	}{
		{"connection.closed", field("client_properties", wire.TableValue(table)), listField("client_properties", []string{
			`{<<"a\"\n">>,longstr,<<1,97>>}`,
			`{<<"é">>,table,[{<<>>,bool,true},{<<"l">>,array,[{signedint,-1},{double,100.0},{double,1.0e3}]}]}`})},
		{"connection.created", textField("host", "127.0.0.1"), textField("host", "{127,0,0,1}")},
		{"connection.created", textField("peer_host", "::101"), textField("peer_host", "{0,0,0,0,0,0,0,257}")},
		{"connection.created", flagField("ssl", false), textField("ssl_cipher", "")},
		{"user.authentication.failure", textField("error", "a"), field("error", wire.ArrayValue(wire.Int64('a')))},
		{"vhost.limits.set", field("max-queues", wire.Int64(2)), field("value", wire.TableValue(wire.Table{field("max-queues", wire.Int64(2))}))},
		{"policy.set", flagField("operator", true), textField("component", "operator_policy")},
		{"vhost.updated", listField("tags", []string{"a", "B's"}),
			textField("metadata", `#{description => <<>>,tags => [a,'B\'s'],default_queue_type => <<>>}`)},
		{"vhost.updated", textField("name", "v"),
			field("cluster_state", wire.TableValue(wire.Table{textField("a", "running"), textField("b", "nodedown")}))},
		{"federation.link.status", textField("status", "running"), textField("timestamp", "{{2020,1,2},{3,4,5}}")},
		{"user.limits.set", textField("name", "ann"), textField("name", "limits")},
		{"federation.link.status", textField("reason", "refused"), textField("error", "refused")},
	} {
		shared := wire.Table{c.own}
		got := newRig(t).likeRabbitMQ(description{c.key, shared}, time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC))[0].header(c.want.Name)
		if !slices.Equal(wire.Table{field(c.want.Name, got)}.Encode(), wire.Table{c.want}.Encode()) {
			t.Errorf("%s: got %v, want %v", c.key, got, c.want)
		}
		if !slices.Equal(shared.Encode(), wire.Table{c.own}.Encode()) {
			t.Errorf("%s: the subscribers' header %s has changed", c.key, c.own.Name)
		}
	}
}

func TestListsInParametersLikeRabbitMQ(t *testing.T) {
	r := newRig(t)
	r.opts.LikeRabbitMQ = func() bool { return true }
	got := r.jsonField("value", `{"a":["x","y"],"b":["x",{}]}`).Value.Table
	want := wire.Table{listField("a", []string{"x", "y"}), textField("b", `["x",{}]`)}
	if !slices.Equal(got.Encode(), want.Encode()) {
		t.Errorf("got %v, want %v", got, want)
	}
}
