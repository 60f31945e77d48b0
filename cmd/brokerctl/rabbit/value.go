package rabbit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
)

// rabbitValues formats values as RabbitMQ's tools do. JSON becomes text with sorted keys. Arguments
// become Erlang terms or, in JSON output, lists of name, type and value.
func rabbitValues[T any](columns output.Columns[T], format output.Format) output.Columns[T] {
	list := slices.Clone(columns)
	for i := range list {
		get := list[i].Get
		list[i].Get = func(item T) any {
			switch v := get(item).(type) {
			case json.RawMessage:
				return sortedJSON(v)
			case output.Object:
				if list[i].Name == ctl.PolicyDefinitionColumn {
					return definitionPairs(v, format)
				}
				if format == output.JSON {
					return typedList(v)
				}
				return erlangTerm(v)
			default:
				return v
			}
		}
	}
	return list
}

// sortedJSON returns JSON in its shortest form.
func sortedJSON(raw json.RawMessage) string {
	var v any
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if d.Decode(&v) != nil {
		return string(raw)
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // what was JSON can be that again
	return strings.TrimSpace(b.String())
}

// erlangTerm writes a value as RabbitMQ's tools do in a table.
func erlangTerm(v any) string {
	var parts []string
	switch v := v.(type) {
	case output.Object:
		for _, m := range v {
			parts = append(parts, fmt.Sprintf("{%q,%s}", m.Name, erlangTerm(m.Value)))
		}
	case []any:
		for _, item := range v {
			parts = append(parts, erlangTerm(item))
		}
	case string:
		return fmt.Sprintf("%q", v)
	default:
		return output.Text(v)
	}
	return "[" + strings.Join(parts, ",") + "]"
}

// typedList writes a table as RabbitMQ's tools do in JSON.
func typedList(o output.Object) []any {
	list := make([]any, 0, len(o))
	for _, m := range o {
		kind, value := "longstr", m.Value
		switch v := value.(type) {
		case bool:
			kind = "bool"
		case int64:
			kind = "long"
		case float64:
			kind = "double"
		case output.Object:
			kind, value = "table", typedList(v)
		case []any:
			kind = "array"
		}
		list = append(list, []any{m.Name, kind, value})
	}
	return list
}

// definitionPairs writes what policies set as RabbitMQ's tools do, which know no types here.
func definitionPairs(o output.Object, format output.Format) any {
	pairs, terms := make([]any, len(o)), make([]string, len(o))
	for i, m := range o {
		pairs[i] = []any{m.Name, m.Value}
		terms[i] = fmt.Sprintf("{<<%q>>, %s}", m.Name, output.Text(m.Value))
	}
	if format == output.JSON {
		return pairs
	}
	return "[" + strings.Join(terms, ", ") + "]"
}
