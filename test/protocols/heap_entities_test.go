package protocols

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// unchargedEntities says why a type of entity has no row.
var unchargedEntities = map[string]string{
	"User":         "it belongs to no vhost, and only an administrator creates one",
	"Node":         "it needs the cluster's secret",
	"ReplicaGroup": "queues share a fixed number, unless an administrator places them",
	"Migration":    "a cluster has one at most",
	"Pairing":      "a cluster has one at most",
}

// entityTypes reads the types that implement meta.Entity from the source. Reflection cannot list them.
func entityTypes(t *testing.T) (names []string) {
	files, err := filepath.Glob("../../cluster/meta/*.go")
	testmust.Succeed(t, err)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		testmust.Succeed(t, err)
		for _, d := range parsed.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && f.Name.Name == "key" {
				if pointer, ok := f.Recv.List[0].Type.(*ast.StarExpr); ok {
					names = append(names, fmt.Sprint(pointer.X))
				}
			}
		}
	}
	return names
}

func TestEachEntityHasAHeapRow(t *testing.T) {
	types, rows := entityTypes(t), entityHeapRows()
	for _, name := range types {
		hasRow := slices.ContainsFunc(rows, func(r heapRow) bool { return strings.HasPrefix(r.name, name+",") })
		if hasRow == (unchargedEntities[name] != "") {
			t.Errorf("meta.%s needs either a row in entityHeapRows or a reason in unchargedEntities", name)
		}
	}
	for name := range unchargedEntities {
		if !slices.Contains(types, name) {
			t.Errorf("meta.%s is not among the entities %v", name, types)
		}
	}
}

// longTable and wideTable are the two extremes of arguments.
func longTable(i, size int) wire.Table {
	return wire.Table{}.Set("text", wire.String(fmt.Sprint(i, strings.Repeat("a", size-100))))
}

func wideTable(i, fields int) (t wire.Table) {
	for k := range fields {
		t = append(t, wire.Field{Name: fmt.Sprintf("%x", k), Value: wire.Int32(int32(i))})
	}
	return t
}

// joinNumbered joins n copies of a format with one number.
func joinNumbered(format, separator string, n int) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = fmt.Sprintf(format, i*7919%100_003)
	}
	return strings.Join(parts, separator)
}

func (r *heapRig) declare(name, kind string, args wire.Table) {
	r.Helper()
	args = slices.Clone(args).Set("x-queue-type", wire.String(kind))
	r.done(r.access.DeclareQueue(cluster.QueueSpec{Name: name, Durable: true, Arguments: args}))
}

func (r *heapRig) putPolicy(name, pattern string, definition map[string]any) {
	r.Helper()
	encoded, err := json.Marshal(definition)
	r.must(err)
	r.done(r.broker.Admin().PutPolicy(r.Context(), meta.Policy{VHost: "/", Name: name, Pattern: pattern, Definition: encoded}))
}

func (r *heapRig) putParameter(component, name, value string) {
	r.Helper()
	ctx := cluster.WithAuthor(r.Context(), meta.Author{Administrator: true})
	r.done(r.broker.Admin().PutParameter(ctx, meta.Parameter{VHost: "/", Component: component, Name: name, Value: []byte(value)}))
}

func policyHeapRow(name string, count int, pattern string) heapRow {
	return heapRow{"Policy, " + name, count, func(r *heapRig) func(int) {
		r.declare("q", meta.TypeClassic, nil)
		return func(i int) { r.putPolicy(fmt.Sprint(i), fmt.Sprint(pattern, i, "$"), map[string]any{"max-length": 1}) }
	}}
}

func bindingHeapRow(name string, count int, kind string, form func(i int) (key string, args wire.Table)) heapRow {
	return heapRow{"Binding, " + name, count, func(r *heapRig) func(int) {
		r.declare("q", meta.TypeClassic, nil)
		r.must(r.access.DeclareExchange(cluster.ExchangeSpec{Name: "x", Type: kind, Durable: true}))
		return func(i int) {
			key, args := form(i)
			r.must(r.access.BindQueue(cluster.BindingSpec{Source: "x", Destination: "q", RoutingKey: key, Arguments: args}))
		}
	}}
}

func selectorHeapRow(name string, count int, format string) heapRow {
	return bindingHeapRow(name, count, exchange.JMSTopic, func(i int) (string, wire.Table) {
		return "", wire.Table{}.Set("rjms_erlang_selector", wire.String(fmt.Sprintf(format, i)))
	})
}

// longPermission has the greatest length, and nearly the most instructions.
var longPermission = "^(|.*|" + strings.Repeat("a{1000}", 90) + strings.Repeat("b", 3400) + ")"

func entityHeapRows() []heapRow {
	rows := []heapRow{
		{"VHost, longest", 50, func(r *heapRig) func(int) {
			tags := strings.Fields(joinNumbered("%0255d", " ", 64))
			return func(i int) {
				r.done(r.broker.Admin().PutVHost(r.Context(), meta.VHost{Name: longName(i), Description: strings.Repeat("a", 4096), Tags: tags}))
			}
		}},
		{"Permission, longest", 40, func(r *heapRig) func(int) {
			return func(i int) {
				p := fmt.Sprintf("^%04095d", i)
				r.done(r.broker.Admin().PutUser(r.Context(), longName(i), cluster.Secret{}, nil))
				r.done(r.broker.Admin().SetPermission(r.Context(), meta.Permission{User: longName(i), VHost: "/", Configure: p, Write: p, Read: p}))
			}
		}},
		{"Permission, in use", 2, func(r *heapRig) func(int) {
			return func(i int) { r.connectUser(fmt.Sprint(i), fmt.Sprint(costlyPattern, i), costlyPattern+"{username}") }
		}},
		{"TopicPermission, longest", 40, func(r *heapRig) func(int) {
			return func(i int) {
				p := fmt.Sprintf("^%04095d", i)
				r.done(r.broker.Admin().SetTopicPermission(r.Context(), meta.TopicPermission{User: "guest", VHost: "/", Exchange: longName(i), Write: p, Read: p}))
			}
		}},
		policyHeapRow("plain", 400, `^orders\.`),
		policyHeapRow("repetitions", 2, "^"+strings.Repeat("a{1000}", 99)),
		policyHeapRow("list of names", 2, "^("+joinNumbered("%d.orders", "|", 4900)+")"),
		policyHeapRow("many literals", 2, "^"+strings.Repeat("a.", 32_000)),
		policyHeapRow("Unicode classes", 4, "^"+strings.Repeat(`\pL{9}`, 100)),
		policyHeapRow("tables", 40, `^[a-z_.-]{1,200}`),
		policyHeapRow("lookaheads", 4, "^"+strings.Repeat(`a(?!c{900})`, 64)),
		policyHeapRow("backtracking", 20, `^(_)`+strings.Repeat(`(?<!a)\1`, 200)),
		{"Policy, longest definition", 4, func(r *heapRig) func(int) {
			return func(i int) {
				r.putPolicy(longName(i), "a", map[string]any{"federation-upstream": strings.Repeat("a", wire.MaxTableLen-100)})
			}
		}},
		{"Parameter, longest", 4, func(r *heapRig) func(int) {
			return func(i int) { r.putParameter(longName(0), longName(i), `"`+strings.Repeat("a", wire.MaxTableLen-2)+`"`) }
		}},
		{"Parameter, guard of undo", 800, func(r *heapRig) func(int) {
			return func(i int) {
				r.must(r.broker.Undo().Guards().Protect(r.Context(), &meta.Queue{VHost: "/", Name: longName(i)}, time.Hour))
			}
		}},
		{"Assignment, shovel", 40, func(r *heapRig) func(int) {
			return func(i int) {
				r.putParameter("shovel", longName(i), `{"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}`)
			}
		}},
		{"Assignment, federation link", 40, func(r *heapRig) func(int) {
			r.done(r.broker.Admin().PutVHost(r.Context(), meta.VHost{Name: "up"}))
			r.putParameter("federation-upstream", "up", `{"uri": "amqp:///up"}`)
			r.putPolicy("all", "^q", map[string]any{"federation-upstream": "up"})
			return func(i int) { r.declare(fmt.Sprint("q", i), meta.TypeClassic, nil) }
		}},
		{"Queue, bins of undo", 200, func(r *heapRig) func(int) {
			r.putPolicy("undo", "", map[string]any{"undo": "1D", "max-length": 1, "message-ttl": 500})
			c := r.dial091(nil)
			c.Channel(1)
			return func(i int) {
				r.declare(fmt.Sprint(i), meta.TypeClassic, nil)
				c.Raw(slices.Repeat(testfront.Publish(1, "", fmt.Sprint(i), "x"), 2))
			}
		}},
		{"Queue, deleted with undo", 200, func(r *heapRig) func(int) {
			r.putPolicy("undo", "", map[string]any{"undo": "1D"})
			return func(i int) {
				r.declare(longName(i), meta.TypeClassic, nil)
				r.done(r.access.DeleteQueue(longName(i), false, false))
			}
		}},
		{"Queue, stored offset", 2000, func(r *heapRig) func(int) {
			r.declare("s", meta.TypeStream, nil)
			s, err := r.access.FindStream("s")
			r.must(err)
			return func(i int) { r.done(s.Call(stream.Request{Op: stream.OpStoreOffset, Name: longName(i), Lazy: true})) }
		}},
		bindingHeapRow("plain", 1600, exchange.Direct, func(i int) (string, wire.Table) { return fmt.Sprint(i), nil }),
		bindingHeapRow("most words", 40, exchange.Topic, func(i int) (string, wire.Table) { return fmt.Sprint(i, strings.Repeat(".", 252)), nil }),
		bindingHeapRow("longest header", 4, exchange.Headers, func(i int) (string, wire.Table) { return longName(i), longTable(i, wire.MaxTableLen) }),
		bindingHeapRow("most headers", 8, exchange.Headers, func(i int) (string, wire.Table) {
			return "", wideTable(i, exchange.MaxCriteria-1).Set("x-match", wire.String("any"))
		}),
		selectorHeapRow("most terms", 8, "{'in',%d,["+strings.Repeat("1,", 2990)+"1]}"),
		selectorHeapRow("longest pattern", 1, `{'like',%d,<<"`+strings.Repeat("a", wire.MaxTableLen-100)+`">>,no_escape}`),
	}
	for form, args := range map[string]func(int) wire.Table{
		"longest arguments": func(i int) wire.Table { return longTable(i, wire.MaxTableLen) },
		"most arguments":    func(i int) wire.Table { return wideTable(i, 90_000) },
	} {
		rows = append(rows, heapRow{"Queue, " + form, 2, func(r *heapRig) func(int) {
			return func(i int) { r.declare(longName(i), meta.TypeClassic, args(i)) }
		}}, heapRow{"Exchange, " + form, 2, func(r *heapRig) func(int) {
			return func(i int) {
				r.must(r.access.DeclareExchange(cluster.ExchangeSpec{Name: longName(i), Type: exchange.RecentHistory, Arguments: args(i)}))
			}
		}})
	}
	for _, kind := range []string{meta.TypeClassic, meta.TypeQuorum, meta.TypeStream} {
		rows = append(rows, heapRow{"Queue, " + kind, 400, func(r *heapRig) func(int) { return r.usedQueues(kind, nil) }})
	}
	for _, kind := range exchange.Names() {
		args := map[string]wire.Table{
			exchange.Delayed:  wire.Table{}.Set(exchange.DelayedTypeArgument, wire.String(exchange.Topic)),
			exchange.Upstream: wire.Table{}.Set("x-max-hops", wire.Int32(1)),
		}[kind]
		rows = append(rows, heapRow{"Exchange, " + kind, 400, func(r *heapRig) func(int) { return r.exchanges(kind, args) }})
	}
	slices.SortFunc(rows, func(a, b heapRow) int { return strings.Compare(a.name, b.name) })
	return rows
}
