package exchange

import (
	"regexp"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func selecting(source string) wire.Table {
	source = regexp.MustCompile(`\b[SNBX]\b`).ReplaceAllString(source, `{'ident',<<"$0">>}`)
	return wire.Table{}.Set(selectorArgument, wire.String(source+"."))
}

// The results are those of RabbitMQ 4.2.5.
func TestJMSSelectors(t *testing.T) {
	m := &Message{Key: []byte("other"), Headers: wire.Table{}.Set("S", wire.String(`a"b`)).Set("N", wire.Int32(7)).Set("B", wire.Bool(true)).Encode()}
	for source, want := range map[string]int{
		`{'=',S,<<"a\"b">>}`:                 1,
		`{'<>',S,<<"">>}`:                    1,
		`{'>',N,6.5}`:                        1,
		`{'<',N,-1}`:                         0,
		`{'=',{'/',N,2},3.5}`:                1,
		`{'=',{'-',N},{'-',1,{'*',2,4}}}`:    1,
		`{'>=',N,1.0E10}`:                    0,
		`{'and',B,'true'}`:                   1,
		`{'not',B}`:                          0,
		`{'not',{'=',X,1}}`:                  0,
		`{'or',{'=',X,1},B}`:                 1,
		`{'is_null',X}`:                      1,
		`{'not_null',X}`:                     0,
		`{'between',N,7,8}`:                  1,
		`{'not_between',N,7,8}`:              0,
		`{'in',S,[<<"c">>,<<"a\"b">>]}`:      1,
		`{'not_in',S,[<<"c">>]}`:             1,
		`{'not_in',X,[<<"c">>]}`:             0,
		`{'like',S,<<"a_%">>,'no_escape'}`:   1,
		`{'like',S,<<"a\\_b">>,<<"\\">>}`:    0,
		`{'not_like',S,<<"a">>,'no_escape'}`: 1,
		`{'=',N,<<"7">>}`:                    0,
	} {
		if err := Lookup(JMSTopic).CheckBinding("", selecting(source)); err != nil {
			t.Errorf("%s: %v", source, err)
		}
		to := func(d dest) Binding { return Binding{Key: "topic", Arguments: selecting(source).Encode(), To: d} }
		two := Lookup(JMSTopic).New(nil).With(to(1)).With(to(2))
		for n, table := range []Table{two.Without(to(1)).Without(to(2)), two.Without(to(1)).Without(to(3)), two} {
			if got := table.Match(nil, m); len(got) != n*want || table.Len() != n {
				t.Errorf("%s: got %v of %d bindings, want %d of %d", source, got, table.Len(), n*want, n)
			}
		}
	}
}

func TestInvalidJMSSelectors(t *testing.T) {
	for _, source := range []string{"", "{", "{}", "{'not'}", "{'not' B}", "{'not',B,}", "{'xor',B,B}", "{'=',N}", "B B", "odd", `<<"open`, "{'in',S,S}",
		`{'like',S,<<"a!">>,<<"!">>}`, strings.Repeat("{'not',", 300) + "B" + strings.Repeat("}", 300), "{'in',N,[" + strings.Repeat("1,", 4000) + "1]}"} {
		table := Lookup(JMSTopic).New(nil).With(Binding{Arguments: selecting(source).Encode(), To: dest(1)})
		if Lookup(JMSTopic).CheckBinding("", selecting(source)) == nil || len(table.Match(nil, new(Message))) > 0 {
			t.Errorf("%.40s is accepted", source)
		}
	}
}
