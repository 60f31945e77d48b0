package filter

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/test/kit/testawkward"
)

const sql, selector, properties, application = 0x120, 0x468c_0000_0004, 0x173, 0x174

type fields = map[string]any

func sample(t testing.TB) *wire10.Message {
	b, _ := (&amqp.Message{Header: &amqp.MessageHeader{Durable: true, Priority: 4}, Value: "body",
		Properties: &amqp.MessageProperties{MessageID: uint64(math.MaxUint64), Subject: new("order.created"),
			UserID: []byte{0xca, 0xfe}, CreationTime: new(time.UnixMilli(5000))},
		ApplicationProperties: fields{"n": int8(7), "price": 2.5, "city": "Zürich", "ok": true, "odd-name": "it's 5%",
			"mark": "&p:", "long": strings.Repeat("a", 1<<16)}}).MarshalBinary()
	m := new(wire10.Message)
	if err := wire10.ParseMessage(b, m); err != nil {
		t.Fatal(err)
	}
	return m
}

// compile compiles a set of one filter.
func compile(descriptor uint64, v any) (*Filter, error) {
	section, _ := (&amqp.Message{Value: v}).MarshalBinary()
	b, start := wire10.Begin(nil)
	b = append(wire10.AppendDescriptor(wire10.AppendSymbol(b, "f"), descriptor), section[3:]...)
	b = wire10.EndMap(b, start)
	defer clear(b)
	return Compile(wire10.Encoded(b))
}

var expressions = []struct {
	dialect uint64
	want    string
	sources []string
}{
	{sql, "true", []string{`ok`, `n = 7.0`, `n != 8`, `n <> '7'`, `1 + n * 2 - 3 - 1 = 11`, `n / 2 = 3.5`, `-n % 4 = -3`, `price >= 25E-1`,
		`city > "Bern"`, `city like 'Z_r%h'`, `[odd-name] LIKE 'it''s _!%' ESCAPE '!'`, `a.n IN (1, 3 + 4)`, `n NOT IN (none)`,
		`none IS NULL`, `none OR ok`, `ok OR ok AND FALSE`, `h.priority = 4`, `properties.subject LIKE 'order.%'`,
		`p.user_id = 0xCAFE`, `p.creation_time < UTC() - 1000`, `p.message_id > 18446744073709551614`,
		`9223372036854775807 + n > 0`, `9007199254740993 - 9007199254740992 = 1`, `n BETWEEN 7 AND 8 AND ok = TRUE`}},
	{sql, "false", []string{`n < 7`, `n > 'a'`, `ok >= TRUE`, `none AND FALSE`, `city LIKE 'z%'`, `N IS NOT NULL`, `NOT n = 7`,
		strings.Repeat("(", 100) + "n" + strings.Repeat(" BETWEEN 1 AND 9)", 100)}},
	{sql, "unknown", []string{`none = 'x'`, `none AND ok`, `none IN (1)`, `n LIKE '7'`, `n / 0 = 1`, `price % 2 = 1`, `city + 1 = 1`, `n`,
		`long LIKE '%` + strings.Repeat("a", 4000) + `b'`}},
	{selector, "true", []string{`JMSType = 'order.created'`, `JMSDeliveryMode = 'PERSISTENT'`, `JMSPriority NOT BETWEEN 5 AND 9`,
		`JMSTimestamp = 5000L`, `n / 2 = 3`, `n + 1 = 010`, `n = 0x7`, `price = 2.5f`, `"odd-name" LIKE 'it%'`, `p.subject IS NULL`}},
}

func TestExpressions(t *testing.T) {
	m := sample(t)
	for _, group := range expressions {
		for _, e := range group.sources {
			for source, want := range map[string]bool{e: group.want == "true", "NOT (" + e + ")": group.want == "false"} {
				if f, err := compile(group.dialect, source); err != nil || f.Match(m) != want {
					t.Errorf("%.80s: want %v, error %v", source, want, err)
				} else if n := testing.AllocsPerRun(2, func() { f.Match(m) }); n > 0 {
					t.Errorf("%.80s: %v allocations", source, n)
				}
			}
		}
	}
}

func TestFiltersAndRefusals(t *testing.T) {
	m := sample(t)
	for _, c := range []struct {
		descriptor uint64
		filter     any
		want       string
	}{
		{properties, fields{"subject": "&p:order.", "creation-time": time.UnixMilli(5000), "to": nil}, "true"},
		{properties, fields{"subject": "&s:order."}, "false"},
		{properties, fields{"to": "&p:"}, "false"},
		{application, fields{"city": "&s:ich", "n": uint32(7), "mark": "&&p:"}, "true"},
		{application, fields{"city": "Zürich", "ok": false}, "false"},
		{selector, " ", "true"},
		{properties, fields{"colour": 1}, `no field "colour"`},
		{application, fields{"n": []any{1}}, "simple value"},
		{application, "n", "must be a map"},
		{0x999, "n", "not supported"},
		{sql, 1, "must be a string"},
		{sql, "", "found the end"},
		{sql, "ü = 'x", "character 5: an unknown character or an unclosed quote"},
		{sql, "n = 1 2", "expected the end"},
		{sql, "(n = 1", "expected )"},
		{sql, "n NOT 1", "expected LIKE"},
		{sql, "m.x = 1", `field "m.x"`},
		{sql, "n = 1e9999", "out of range"},
		{sql, "n LIKE 'a!' ESCAPE '!'", "ends in its escape"},
		{sql, "n LIKE 'a' ESCAPE ''", "one character"},
		{sql, strings.Repeat("n", MaxLength+1), "4096 characters"},
		{sql, strings.Repeat("1+", MaxTokens), "1000 tokens"},
		{sql, strings.Repeat("(", MaxDepth+1), "200 levels"},
	} {
		f, err := compile(c.descriptor, c.filter)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(f.Match(m))
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%.60v: got %s, want %s", c.filter, got, c.want)
		}
	}
}

func TestLikeAgreesWithRegexp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := testawkward.Rapid(t).Names(2, testawkward.UTF8)
		text := func(most int, parts ...string) *rapid.Generator[string] {
			return rapid.Map(rapid.SliceOfN(rapid.SampledFrom(parts), 0, most), func(s []string) string { return strings.Join(s, "") })
		}
		source := text(6, names[0], names[1], "_", "%").Draw(t, "pattern")
		p, _ := newPattern(source, noEscape)
		model := regexp.MustCompile("(?s)^" + strings.NewReplacer("_", ".", "%", ".*").Replace(regexp.QuoteMeta(source)) + "$")
		for _, s := range rapid.SliceOfN(text(7, names[0], names[1], "ü"), 20, 20).Draw(t, "subjects") {
			if want := model.MatchString(s); !p.match(textValue(s)).is(want) {
				t.Fatalf("%q: want %v", s, want)
			}
		}
	})
}

// FuzzFilter reads its input in both dialects, and as an encoded filter set.
func FuzzFilter(f *testing.F) {
	for _, group := range expressions {
		f.Add(strings.Join(group.sources[:len(group.sources)-1], " AND "))
	}
	f.Add("\xc1\x18\x02\xa3\x01f\x00\x80\x00\x00\x00\x00\x00\x00\x01\x74\xc1\x08\x02\xa1\x01n\xa1\x02&&")
	m := sample(f)
	f.Fuzz(func(_ *testing.T, source string) {
		for _, jms := range []bool{false, true} {
			if e, err := parse(source, jms, new(Cost)); err == nil {
				e(m)
			}
		}
		set, _, _ := wire10.Parse([]byte(source))
		filter, _ := Compile(set)
		filter.Match(m)
	})
}
