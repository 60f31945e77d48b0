package definitions

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"unicode/utf16"

	"go.yaml.in/yaml/v3"
)

func parseYAML(t testing.TB, file string) (*Definitions, error) {
	return ParseFiles(t.Context(), []File{{"f.yaml", []byte(file)}}, false)
}

// wantLikeJSON fails unless a YAML file defines the same as a JSON file.
func wantLikeJSON(t *testing.T, inYAML, inJSON string) {
	t.Helper()
	d, err := parseYAML(t, inYAML)
	if err != nil {
		t.Errorf("%s\n%v", inYAML, err)
		return
	}
	if got, want := d.AppendJSON(nil), mustParse(t, []byte(inJSON), "f.json").AppendJSON(nil); !bytes.Equal(got, want) {
		t.Errorf("%s\nis read as\n%s\nwant\n%s", inYAML, got, want)
	}
}

func TestYAMLKeepsTextAsTyped(t *testing.T) {
	t.Parallel()
	const file = `
vhosts:
  - {name: WORD, description: WORD, tags: [WORD]}
users:
  - {name: WORD, password_hash: "", tags: [WORD]}
permissions:
  - {user: WORD, vhost: WORD, configure: WORD, write: WORD, read: WORD}
parameters:
  - {value: {src-queue: WORD, dest-queue-args: {x-dead-letter-exchange: WORD}}, vhost: WORD, component: shovel, name: WORD}
  - {vhost: WORD, component: federation-upstream-set, name: WORD, value: [{upstream: WORD}]}
  - {vhost: WORD, component: operator_policy, name: WORD, value: {pattern: WORD, definition: {max-length: 1}}}
policies:
  - {vhost: WORD, name: WORD, pattern: WORD, definition: {dead-letter-exchange: WORD, alternate-exchange: WORD, federation-upstream: WORD}}
exchanges:
  - {vhost: WORD, name: WORD, type: topic, arguments: {alternate-exchange: WORD}}
queues:
  - {vhost: WORD, name: WORD, arguments: {x-dead-letter-exchange: WORD, x-dead-letter-routing-key: WORD, WORD: 1}}
bindings:
  - {vhost: WORD, source: WORD, destination: WORD, destination_type: queue, routing_key: WORD}
`
	// Quotes around every word and commas between the items make JSON of it.
	inJSON := regexp.MustCompile(`[a-zW][\w-]*`).ReplaceAllString(file, `"$0"`)
	inJSON = "{" + strings.NewReplacer(":\n  - ", ": [", "\n  - ", ", ", "}\n\"", "}], \"").Replace(inJSON) + "]}"
	for word := range strings.FieldsSeq("on no Off y true False 1.10 010 0x1F 0o7 1_000 1e3 60000 -0 .5 .inf .NaN ~ null NULL 2027-01-04 12:30:45 =") {
		wantLikeJSON(t, strings.ReplaceAll(file, "WORD", word), strings.ReplaceAll(inJSON, "WORD", word))
		if d, err := parseYAML(t, "users:\n- name: u\n  password: "+word); !isNull(word) && (err != nil || d.items[Users][0].(*user).password != word) {
			t.Errorf("the password %s is changed: %v", word, err)
		}
	}
}

func TestYAMLTypes(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{"queues: [{name: q, durable: no, auto_delete: On, type: ~, arguments: }]", `{"queues": [{"name": "q", "durable": false, "auto_delete": true}]}`},
		{"queues: [{name: q, arguments: {x-message-ttl: 60000, x-single-active-consumer: yes, x-expires: 6e4}}]",
			`{"queues": [{"name": "q", "arguments": {"x-message-ttl": 60000, "x-single-active-consumer": true, "x-expires": 6e4}}]}`},
		{"policies: [{name: p, pattern: .*, priority: -1, definition: {message-ttl: 5m, max-length: 10}}]",
			`{"policies": [{"name": "p", "pattern": ".*", "priority": -1, "definition": {"message-ttl": "5m", "max-length": 10}}]}`},
		{"users: [{name: u, password_hash: null, tags: null}, {name: v, tags: no}]", `{"users": [{"name": "u"}, {"name": "v", "tags": ["no"]}]}`},
		{`bindings: [{source: x, destination: q, destination_type: queue, arguments:
    {a: no, b: 7, c: 1.5, d: 2.0, e: TRUE, f: ~, g: 2027-01-04, h: "010", i: !!str 1.10, j: 1.2.3, k: [1, on], l: 12:30}}]`,
			`{"bindings": [{"source": "x", "destination": "q", "destination_type": "queue", "arguments":
			{"a": "no", "b": 7, "c": 1.5, "d": 2.0, "e": true, "f": null, "g": "2027-01-04", "h": "010", "i": "1.10", "j": "1.2.3", "k": [1, "on"], "l": "12:30"}}]}`},
		{"rabbit_version: 3.10\nx-a: &a {durable: false, auto_delete: true}\nx-b: &b {durable: true, name: &n 010}\n" +
			"queues: [{<<: [*a, *b]}, {auto_delete: false, <<: *a, name: q, arguments: {x-dead-letter-exchange: *n}}]",
			`{"queues": [{"name": "010", "durable": false, "auto_delete": true}, {"name": "q", "durable": false, "arguments": {"x-dead-letter-exchange": "010"}}]}`},
	} {
		wantLikeJSON(t, c[0], c[1])
	}
}

// TestYAMLOfExports writes real exports with the library, as a converter would.
func TestYAMLOfExports(t *testing.T) {
	t.Parallel()
	for _, name := range realExports {
		wantLikeJSON(t, asYAML(t, readFile(t, name)), string(readFile(t, name)))
	}
}

var realExports = []string{"rabbitmq-3.10.json", "rabbitmq-3.10-vhost.json", "rabbitmq-4.json"}

func asYAML(t testing.TB, inJSON []byte) string {
	t.Helper()
	var root yaml.Node
	if err := yaml.Unmarshal(inJSON, &root); err != nil {
		t.Fatal(err)
	}
	var unquote func(*yaml.Node)
	unquote = func(n *yaml.Node) {
		n.Style = 0
		for _, child := range n.Content {
			unquote(child)
		}
	}
	unquote(&root)
	data, err := yaml.Marshal(&root)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestYAMLAsEditorsSaveIt(t *testing.T) {
	t.Parallel()
	const first, second = "queues:\n  - name: Grüße # a comment\n", "exchanges:\n  - name: x\n    type:\ttopic\n"
	const clean = first + second
	wide := func(order binary.AppendByteOrder, s string) (b []byte) {
		for _, unit := range utf16.Encode([]rune(s)) {
			b = order.AppendUint16(b, unit)
		}
		return b
	}
	for _, file := range []string{
		clean, "\ufeff" + clean, "\ufeff" + first + "\ufeff" + second, strings.TrimSuffix(clean, "\n"),
		strings.ReplaceAll(clean, "\n", "\r\n"), strings.ReplaceAll(clean, "\n", "\r"), strings.ReplaceAll(clean, "\n", "  \n\n"),
		string(wide(binary.LittleEndian, "\ufeff"+clean)), string(wide(binary.BigEndian, clean)),
		"---\n" + first + "---\n# nothing\n---\n" + second + "...\n", "%YAML 1.1\n---\n" + clean, "%YAML 1.2\n---\n" + clean,
		strings.ReplaceAll(clean, "\n", "\t\n\t\n"), first + "\t# a comment\n" + second,
	} {
		wantLikeJSON(t, file, `{"queues": [{"name": "Grüße"}], "exchanges": [{"name": "x", "type": "topic"}]}`)
	}
}

const bindingStart = "bindings:\n  - source: x\n    destination: q\n    destination_type: queue\n"

var badYAML = []struct{ file, want string }{
	{" \n", "f.yaml: the file is empty"},
	{"# nothing\n", "f.yaml: no definitions"},
	{"- name: q\n", "f.yaml:1:1: want sections"},
	{"queues:\n#  - name: q\n", "f.yaml:1:8: queues: want a list"},
	{bindingStart + "    routing_key: #\n", "f.yaml:5:17: bindings[0].routing_key: has no value; put quotes around text that begins with #"},
	{bindingStart + "    routing_key: #.error\n  - {}\n", "f.yaml:5:17: bindings[0].routing_key: has no value"},
	{bindingStart + "    routing_key: *.error\n", "f.yaml:5:5: not YAML: not the name of an alias or an anchor; put quotes around text that begins with *"},
	{bindingStart + "    routing_key: *error\n\n", "f.yaml:5:5: not YAML: an alias without an anchor"},
	{bindingStart + "    routing_key: “a”\n", "f.yaml:5:18: bindings[0].routing_key = \"“a”\": begins with a typographic quote"},
	{bindingStart + "    routing_key: >\n      a\n", `f.yaml:5:18: bindings[0].routing_key = "a\n": ends with a line break`},
	{bindingStart + "    routing_key: a\n      b\n", `f.yaml:5:18: bindings[0].routing_key = "a b": goes on in the next line`},
	{bindingStart + "    routing_key: {{ key }}\n", "put quotes around text that begins with {"},
	{bindingStart + "    routing_key: !a\n", "f.yaml:5:18: bindings[0].routing_key: has a YAML tag"},
	{bindingStart + "    arguments: {version: 1.10}\n", `f.yaml:5:26: bindings[0].arguments.version = "1.10": may be text or a number`},
	{bindingStart + "    arguments: {zip: 01234}\n", `"01234": may be text or a number`},
	{bindingStart + "    arguments: {id: 1e3}\n", `"1e3": may be text or a number`},
	{bindingStart + "    arguments: {phone: +47123}\n", `"+47123": may be text or a number`},
	{bindingStart + "    arguments: {country: NULL}\n", "may be text or no value"},
	{"```yaml\nqueues: []\n```\n", "f.yaml:1:1: not YAML: a code fence"},
	{bindingStart + "    arguments:\n      colour: #fff\n", "bindings[0].arguments.colour: has no value"},
	{bindingStart + "    source: y\n", `f.yaml:5:5: bindings[0]: "source" is also on line 2`},
	{"queues: []\nqueues: []\n", `f.yaml:2:1: "queues" is also on line 1`},
	{"queues: [{name: q, arguments: {x-delivery-limit: 010}}]", `f.yaml:1:50: queues[0].arguments.x-delivery-limit = "010": want a number in decimal digits`},
	{"queues: [{name: q, durable: \"true\"}]", `f.yaml:1:29: queues[0].durable = "true": found a string, want true or false`},
	{"queues: [{name: ää, <<: 1}]", "f.yaml:1:25: queues[0]: want an object after <<"},
	{"queues:\r\n  - name: q\r\n    arguments: {x-max-length: -1}\r\n", "f.yaml:3:31: queues[0]: PRECONDITION_FAILED"},
	{"users:\n  - name: u\n    password: null\n", "f.yaml:3:15: users[0].password: may mean no password"},
	{"users:\n  - name: u\n    password: hush\n      hush\n", "f.yaml:3:15: users[0].password: goes on"},
	{"users:\n  - name: u\n    password: *hush\n", "f.yaml:3:5: not YAML: an alias"},
	{"queues:\n\t- name: q\n", "f.yaml:2:1: not YAML: a tab in the indentation"},
	{"queues:\n  - name: q\n\tdurable: true\n", "f.yaml:3:1: not YAML: a tab in the indentation"},
	{"queues:\n\u00a0\u00a0- name: q\n", "f.yaml:2:1: the character U+00A0 looks like a space"},
	{"queues:\n  - name: Gr\xfc\xdfe\n", "f.yaml:2:13: the byte 0xfc is not UTF-8"},
	{"queues:\n  - name: 'a\u0085b'\n", "f.yaml:2:13: the invisible character U+0085"},
	{"# a\nqueues:\n" + strings.Repeat("  - name: q\n", 500) + "   durable: true\n" + strings.Repeat("  - name: q\n", 500), "f.yaml:503:4: not YAML: did not find expected"},
	{"queues:\n  - name: \"q\n" + strings.Repeat("  - name: q\n", 500), "f.yaml:2:3: not YAML: a quote that is not closed"},
	{"policies:\n  - pattern: \"^a\\.b\"\n", "f.yaml:2:3: not YAML: found unknown escape character; put single quotes"},
	{"queues: [{name: q, arguments: &a {a: *a}}]", "queues[0]: nested deeper than 100 levels, or an alias within its own anchor"},
	{"queues: [&a {<<: *a}]", "an alias within its own anchor"},
}

func TestBadYAML(t *testing.T) {
	t.Parallel()
	for _, c := range badYAML {
		if _, err := parseYAML(t, c.file); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%.200q:\n got %v\nwant %s", c.file, err, c.want)
		}
	}
}

func TestYAMLIsBounded(t *testing.T) {
	t.Parallel()
	doubling := func(format string) string {
		file := "x-0: &a0 {name: q}\n"
		for i := range 40 {
			file += fmt.Sprintf("x-%[1]d: &a%[1]d "+format+"\n", i+1, i)
		}
		return file
	}
	small := File{"f.yaml", bytes.Repeat([]byte(" "), maxYAMLFile)}
	for _, c := range []struct {
		name, want string
		files      []File
	}{
		{"size", "want at most 4194304 in a YAML file", []File{{"f.yaml", bytes.Repeat([]byte("["), maxYAMLFile+1)}}},
		{"sum", "want at most 33554432", []File{small, small, small, small, small, small, small, small, small}},
		{"number", "want at most 10000", make([]File, maxFiles+1)},
		{"values", "too many names and values", []File{{"f.yaml", []byte("x-a: [" + strings.Repeat("a,", maxYAMLNodes) + "]")}}},
		{"aliases", "aliases written out", []File{{"f.yaml", []byte(doubling("[*a%[2]d, *a%[2]d]") + "queues: [{name: q, arguments: {a: *a40}}]")}}},
		{"merges", "aliases written out", []File{{"f.yaml", []byte(doubling("{<<: [*a%[2]d, *a%[2]d]}") + "queues: [*a40]")}}},
		{"documents", "aliases written out", []File{{"f.yaml", []byte("queues: &a [&q {name: q}" + strings.Repeat(",*q", 200) + "]\n" + strings.Repeat("---\nqueues: *a\n", 100))}}},
	} {
		if _, err := ParseFiles(t.Context(), c.files, true); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %.300v, want %q", c.name, err, c.want)
		}
	}
}

// FuzzYAML: no input panics, mostNodes is an upper bound, and what is accepted has a JSON form that
// means the same.
func FuzzYAML(f *testing.F) {
	for _, name := range realExports {
		f.Add([]byte(asYAML(f, readFile(f, name))))
	}
	for _, c := range badYAML {
		f.Add([]byte(c.file[:min(len(c.file), 500)]))
	}
	for _, file := range exampleFiles(f) {
		f.Add(file.Data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var count func(*yaml.Node) int
		count = func(n *yaml.Node) (nodes int) {
			for _, child := range n.Content {
				nodes += 1 + count(child)
			}
			return nodes
		}
		_ = readYAML(File{Data: data}, func(_ *source, root *yaml.Node) error {
			if nodes := count(root); nodes > mostNodes(data) {
				t.Errorf("%d nodes, but the bound is %d", nodes, mostNodes(data))
			}
			return nil
		})
		files := []File{{"f.yaml", data}}
		_, _ = CheckFiles(t.Context(), files, CheckOptions{External: []string{"x"}})
		d, err := ParseFiles(t.Context(), files, false)
		if err != nil {
			return
		}
		out := d.AppendJSON(nil)
		if second := mustParse(t, out, "out").AppendJSON(nil); !bytes.Equal(out, second) {
			t.Fatalf("written as\n%s\nthen as\n%s", out, second)
		}
	})
}
