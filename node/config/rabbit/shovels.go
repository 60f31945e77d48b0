package rabbit

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/node/config"
)

const staticShovels = "shovel.shovels"

// links translates static shovels, and the TLS options of RabbitMQ's own clients.
func (t *translator) links() {
	for _, e := range sorted(t.entries) {
		if other := t.entries[strings.Replace(e.key, "amqp10_client.", "amqp_client.", 1)]; other != nil && other.value != e.value {
			t.fail(e, "links of both protocols share their TLS options here: put the difference into their URIs")
		}
	}
	t.clientTLS("links.tls", "amqp10_client.ssl_options")
	t.clientTLS("links.tls", "amqp_client.ssl_options")
	for _, s := range t.shovels {
		own := maps.Clone(s.Definition)
		definition(s.Definition).read("", t.shovelDefaults)
		maps.Copy(s.Definition, own)
		if mode, ok := s.Definition["ack-mode"].(string); ok {
			s.Definition["ack-mode"] = dashed(mode)
		}
	}
	if e := t.take(staticShovels); len(t.shovels) > 0 {
		t.set("links.shovels", generic(t.shovels), e)
	}
}

func dashed(s string) string { return strings.ReplaceAll(s, "_", "-") }

var shovelKeys = map[string]string{"queue": "src-queue", "src-source-address": "src-address", "dest-target-address": "dest-address"}

func shovelKey(name string) string { return cmp.Or(shovelKeys[dashed(name)], dashed(name)) }

// readShovels turns static shovels into the definitions of dynamic ones, which the node checks.
func (t *translator) readShovels(from *entry, x term) {
	t.add(from.with(staticShovels, ""))
	t.shovels = nil
	for name, options := range x.options {
		d := definition{}
		d.read("", options)
		d.bindPrivateQueue()
		t.shovels = append(t.shovels, config.Shovel{Name: name, Definition: d})
	}
}

type definition map[string]any

func (d definition) read(prefix string, options term) {
	for name, x := range options.options {
		switch name {
		case "source", "sources":
			d.read("src-", x)
		case "destination", "destinations":
			d.read("dest-", x)
		case "uris", "brokers", "broker":
			d[prefix+"uri"] = strings.Fields(x.words())
		case "declarations":
			var list []map[string]any
			for method, fields := range x.options {
				m := fields.object()
				m["method"], list = method, append(list, m)
			}
			if list != nil {
				d[prefix+name] = list
			}
		case "publish_fields":
			for field, value := range x.options {
				d["dest-"+strings.Replace(field, "routing_key", "exchange-key", 1)] = value.text
			}
		default:
			d[shovelKey(prefix+name)] = x.typed()
		}
	}
}

// bindPrivateQueue expresses a source queue without a name. That is the last declared one, or else
// the shovel's own queue, which src-exchange asks for.
func (d definition) bindPrivateQueue() {
	list, _ := d["src-declarations"].([]map[string]any)
	if d["src-queue"] != "" {
		return
	}
	unnamed := func(method string) func(map[string]any) bool {
		return func(m map[string]any) bool { return m["method"] == method && cmp.Or(m["queue"], "") == "" }
	}
	for _, m := range list {
		if m["method"] == "queue.declare" {
			d["src-queue"] = cmp.Or(m["queue"], "")
		}
	}
	// A binding with arguments has no such form, and the node refuses the missing queue.
	if i := slices.IndexFunc(list, unnamed("queue.bind")); i >= 0 && d["src-queue"] == "" && list[i]["arguments"] == nil {
		delete(d, "src-queue")
		d["src-exchange"], d["src-exchange-key"] = list[i]["exchange"], cmp.Or(list[i]["routing_key"], "")
		d["src-declarations"] = slices.DeleteFunc(list, unnamed("queue.declare"))
	}
}

// options yields the items of a list: {Key, Value}, {Key, Type, Value}, or Key for {Key, true}.
func (x term) options(yield func(string, term) bool) {
	for _, item := range x.items {
		name, value := item.text, term{text: "true"}
		if n := len(item.items); n > 1 {
			name, value = item.items[0].text, item.items[n-1]
		}
		if !yield(name, value) {
			return
		}
	}
}

func (x term) object() map[string]any {
	m := map[string]any{}
	for name, value := range x.options {
		m[name] = value.typed()
	}
	return m
}

// typed returns x as a value of JSON. Only delays have fractions, which are rounded up.
func (x term) typed() any {
	switch f, err := strconv.ParseFloat(x.text, 64); {
	case x.kind != scalar:
		return x.object()
	case x.quoted:
	case err == nil && x.text[0] <= '9':
		return int64(math.Ceil(f))
	case x.text == "true" || x.text == "false":
		return x.text == "true"
	}
	return x.text
}
