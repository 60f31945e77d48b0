//go:build e2e

package differential

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// resource is something that tools write, read back and delete. A way that it lacks is empty.
type resource struct {
	kind string

	path   string // below /api
	body   object
	readAt string // if not at path
	fields string // those that are compared; all if empty

	set, list, clear []string // arguments of rabbitmqctl
	mark             string   // is in the rows of list that belong to the program

	section string // of definitions
	entry   object // there, beside body
}

// route joins a route and the names that follow it.
func route(first string, names ...string) string {
	for _, name := range names {
		first += "/" + strings.ReplaceAll(url.PathEscape(name), "~", "%7E") // see side.call
	}
	return first
}

// change adds a request that must succeed.
func (p *program) change(kind, method, path string, body object) {
	p.add(fmt.Sprint(method, " ", path, " ", inJSON(body)), func(s *side) {
		status, answer := s.call("guest", method, path, body)
		if status >= http.StatusMultipleChoices {
			check(fmt.Errorf("%d %v", status, answer))
		}
		s.facts.note(method+" "+kind+" status", status)
	})
}

func (p *program) writeByHTTP(r resource) {
	p.change(r.kind, either(r.kind == "binding", "POST", "PUT"), r.path, r.body)
}

func (p *program) writeByTool(r resource) {
	p.add(fmt.Sprintf("rabbitmqctl %q", r.set), func(s *side) { s.ctl.output(r.set...) })
}

func (p *program) writeByImport(r resource) {
	entry := maps.Clone(r.body)
	if r.kind == "operator_policy" {
		entry = object{"component": r.kind, "value": r.body}
	}
	maps.Copy(entry, r.entry)
	p.change(r.kind, "POST", "definitions", object{r.section: []any{entry}})
}

// deleteByHTTP takes the key of a binding from the broker. It escapes that again, as Terraform does,
// where RabbitMQ needs it, and otherwise sends it as it is, as Ansible does.
func (p *program) deleteByHTTP(r resource) {
	p.add("DELETE "+r.path, func(s *side) {
		path := r.path
		if r.kind == "binding" {
			_, answer := s.call("guest", "GET", path, nil)
			key := "gone"
			if list, _ := answer.([]any); len(list) > 0 {
				key = list[0].(object)["properties_key"].(string)
			}
			if key == "." || key == ".." { // a path would resolve these
				key = strings.Repeat("%252E", len(key))
			}
			text := r.body["routing_key"].(string)
			path = either(strings.ContainsAny(text, "%+~"), route(path, key), path+"/"+strings.ReplaceAll(key, "~", "%7E"))
		}
		status, _ := s.call("guest", "DELETE", path, nil)
		s.facts.note("DELETE "+r.kind+" status", status)
	})
}

func (p *program) deleteByTool(r resource) {
	p.add(fmt.Sprintf("rabbitmqctl %q", r.clear), func(s *side) {
		_, failed, err := s.ctl(r.clear...)
		check(err)
		s.facts.note("rabbitmqctl "+r.clear[0]+" fails", failed)
	})
}

// rows keeps the compared fields of an answer, and sorts a list.
func rows(answer any, fields string) any {
	switch v := answer.(type) {
	case object:
		maps.DeleteFunc(v, func(name string, _ any) bool { return fields != "" && !slices.Contains(strings.Fields(fields), name) })
	case []any:
		for _, row := range v {
			rows(row, fields)
		}
		slices.SortFunc(v, func(a, b any) int { return strings.Compare(show(a), show(b)) })
	}
	return answer
}

// readByHTTP, like readByTool, waits for the brokers to agree: RabbitMQ answers from copies of its
// metadata, which may lag.
func (p *program) readByHTTP(r resource) {
	path := cmp.Or(r.readAt, r.path)
	p.await("GET "+path, func(s *side) {
		status, answer := s.call("guest", "GET", path, nil)
		s.facts.note("GET "+r.kind+" status", status)
		if status == http.StatusOK {
			s.facts.note("GET "+r.kind+" response", rows(answer, r.fields))
		}
	})
}

// readByTool compares the program's rows of a list, in JSON or, without a format, as lines.
func (p *program) readByTool(r resource, format string) {
	args := slices.Concat(r.list, either(format == "", []string{"-s"}, []string{"--formatter", format}))
	p.await(fmt.Sprintf("rabbitmqctl %q", args), func(s *side) {
		out := s.ctl.output(args...)
		answer := decoded(out)
		if _, isText := answer.(string); isText {
			lines := []any{}
			for line := range strings.FieldsFuncSeq(out, func(c rune) bool { return c == '\n' }) {
				lines = append(lines, line)
			}
			answer = lines
		}
		if list, ok := answer.([]any); ok {
			answer = slices.DeleteFunc(list, func(row any) bool { return !strings.Contains(show(row), r.mark) })
		}
		s.facts.note("rabbitmqctl "+r.list[0]+" "+cmp.Or(format, "text"), rows(answer, ""))
	})
}
