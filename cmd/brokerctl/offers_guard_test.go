package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// sourceOffer is a call of package shell, with the methods that are chained to it.
type sourceOffer struct {
	place, maker, verb string
	named              bool     // it has arguments
	flags, switches    []string // flags includes the names of the switches
}

// kind tells offers apart that do different things, as in "cluster remove --force".
func (o sourceOffer) kind() string {
	return strings.Join(append([]string{o.verb}, o.switches...), " --")
}

// literalOf returns the value of a string literal, or "".
func literalOf(n ast.Node) (text string) {
	if l, ok := n.(*ast.BasicLit); ok {
		text, _ = strconv.Unquote(l.Value)
	}
	return text
}

func nameOf(n ast.Node) string {
	if id, ok := n.(*ast.Ident); ok {
		return id.Name
	}
	return ""
}

func offerIn(n ast.Node) (o sourceOffer, ok bool) {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return o, false
	}
	callee, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return o, false
	}
	name := callee.Sel.Name
	if at, makes := map[string]int{"Offer": 1, "Anywhere": 0, "Help": 0}[name]; makes && nameOf(callee.X) == "shell" {
		return sourceOffer{maker: name, verb: literalOf(call.Args[at]), named: len(call.Args) > at+1}, true
	}
	o, ok = offerIn(callee.X)
	switch {
	case !ok:
	case name == "In":
		o.flags = append(o.flags, "vhost")
	case name == "With":
		o.flags = append(o.flags, literalOf(call.Args[0]))
	case name == "Switch":
		flag, _, _ := strings.Cut(literalOf(call.Args[0]), "=")
		o.flags, o.switches = append(o.flags, flag), append(o.switches, literalOf(call.Args[0]))
	}
	return o, ok
}

// isManual reports whether n is a field that holds help, which describes commands and offers none.
func isManual(n ast.Node) bool {
	field, ok := n.(*ast.KeyValueExpr)
	return ok && slices.Contains([]string{"Short", "Long", "Example", "Help", "Summary", "answer"}, nameOf(field.Key))
}

// notAnOffer matches "file: text" for the other texts that may name a command.
var notAnOffer = regexp.MustCompile(`^(` + strings.Join([]string{
	`cmd/brokerctl/rabbit/\w+\.go: (echo .*)?brokerctl `, // examples that are passed to a constructor
	`cmd/brokerctl/perf/\w+\.go: brokerctl perf ?$`,      // the name of the client
	`cmd/brokerctl/help\.go: `,
	`node/config/rabbit/`, // the manual's table of RabbitMQ's keys
}, "|") + `)`)

// prosePattern matches a command in a text: after the program's name, or after "run" without it.
func prosePattern() *regexp.Regexp {
	var first, long []string
	each(rootCommand("", false), func(cmd *cobra.Command) {
		switch words := strings.Fields(cmd.CommandPath())[1:]; {
		case len(words) == 1 && words[0] != "help":
			first = append(first, words[0])
		case len(words) == 2:
			long = append(long, strings.Join(words, " "))
		}
	})
	return regexp.MustCompile(fmt.Sprintf(`brokerctl ($|%%[sv]|(%s)\b)|\b([Rr]un|repeat) (%s)\b`, strings.Join(first, "|"), strings.Join(long, "|")))
}

// mayOffer spares most of the source the parser and prosePattern, which are slow.
func mayOffer(text string) bool {
	has := func(word string) bool { return strings.Contains(text, word) }
	return slices.ContainsFunc([]string{"shell.", "brokerctl ", "run ", "Run ", "repeat "}, has)
}

// readOffers returns the offers in the product's source, and the commands that it has as prose.
func readOffers(t *testing.T, tree fs.FS) (offers []sourceOffer, prose []string) {
	files, command := token.NewFileSet(), prosePattern()
	testmust.Succeed(t, fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "node_modules", "testdata", "test", "examples", "proto"}, d.Name()):
			return fs.SkipDir
		case path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil || !mayOffer(string(source)) {
			return err
		}
		file, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if o, ok := offerIn(n); ok {
				o.place = files.Position(n.Pos()).String()
				offers = append(offers, o)
				return false
			}
			if text := literalOf(n); mayOffer(text) && command.MatchString(text) && !notAnOffer.MatchString(name+": "+text) {
				prose = append(prose, fmt.Sprintf("%s: %q", files.Position(n.Pos()), text))
			}
			return !isManual(n)
		})
		return nil
	}))
	return offers, prose
}

var (
	actsInVHost = oneOf(`(queues|streams|exchanges|messages|delayed|policies|shovels|federation|route):.*`)
	onlyReads   = oneOf(`config:list doctor logs upgrade:plan`)
)

// flaw returns what is wrong with an offer, or "".
func (o sourceOffer) flaw(root *cobra.Command) string {
	cmd, rest, err := root.Find(strings.Fields(o.verb))
	switch {
	case err != nil || len(rest) > 0 || cmd == root:
		return "brokerctl has no such command, or the verb is no literal"
	case slices.ContainsFunc(o.flags, func(name string) bool { return cmd.Flag(name) == nil }):
		return "the command lacks one of the flags"
	case o.named && actsInVHost(o.verb) && !slices.Contains(o.flags, "vhost"):
		return "it does not name its vhost"
	case o.maker == "Anywhere" && !onlyReads(o.verb):
		return "it does not name its cluster"
	case o.maker == "Offer" && !slices.ContainsFunc(incidents, func(i incident) bool { return slices.Contains(i.kinds(), o.kind()) }):
		return "no incident of TestOffers pastes it"
	}
	return ""
}

func offerProblems(t *testing.T, tree fs.FS) (problems []string) {
	offers, prose := readOffers(t, tree)
	for _, text := range prose {
		problems = append(problems, text+": build the command with internal/shell")
	}
	root := rootCommand("", false)
	for _, o := range offers {
		if flaw := o.flaw(root); flaw != "" {
			problems = append(problems, fmt.Sprintf("%s: %s: %s", o.place, cmp.Or(o.kind(), "?"), flaw))
		}
	}
	return problems
}

func TestOffersAreBuiltAndTested(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for _, problem := range offerProblems(t, checkout()) {
		t.Error(problem)
	}
}

// TestPageWritesNoOffers leaves all commands that change something to the server, which knows the cluster.
func TestPageWritesNoOffers(t *testing.T) {
	t.Parallel()
	tree, command := checkout(), regexp.MustCompile(`<code>brokerctl ([^<]*)`)
	testmust.Succeed(t, fs.WalkDir(tree, "admin/http/page/app/src", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		for _, m := range command.FindAllStringSubmatch(string(source), -1) {
			if !onlyReads(m[1]) && !strings.HasSuffix(m[1], " --help") {
				t.Errorf("%s writes the command %q itself", name, m[1])
			}
		}
		return err
	}))
}

func TestWrongOffersAreFound(t *testing.T) {
	t.Parallel()
	for source, want := range map[string]string{
		`"see brokerctl doctor"`:                            "internal/shell",
		`"run brokerctl " + verb`:                           "internal/shell",
		`"first run standby rescue"`:                        "internal/shell",
		`shell.Help("queues peak")`:                         "no such command",
		`shell.Offer(id, verb)`:                             "no literal",
		`shell.Offer(id, "logs").With("lvl", l)`:            "flags",
		`shell.Offer(id, "queues peek", q)`:                 "vhost",
		`shell.Anywhere("upgrade finish")`:                  "cluster",
		`shell.Offer(id, "upgrade finish").Switch("force")`: "no incident",
	} {
		got := offerProblems(t, fstest.MapFS{"admin/a.go": {Data: []byte("package a; var _ = " + source)}})
		if len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: got %q, want one problem with %q", source, got, want)
		}
	}
}
