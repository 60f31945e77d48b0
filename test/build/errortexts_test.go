package build

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// textReaders lists the functions that may look into the text of an error, each with its reason.
// All other code asks errors.Is or errors.As.
var textReaders = map[string]string{
	// Texts of other programs.
	"admin/definitions.syntaxProblem":   "the YAML library has the line and the cause only in its text",
	"admin/doctor.LinkRemedy":           "replies of the other broker, and crypto/tls",
	"admin/standby.ask":                 "gRPC's handshake, and releases that know no standby",
	"frontend/federation.declareBuffer": "the reply of the upstream broker",
	"internal/diskread.Retyped":         "Badger keeps only the text of a system error",
	"internal/raftfence.load":           "Raft's stores have only the text in common",
	"node/spans.rejected":               "the OTLP exporter's count of rejected spans",

	// Texts that released nodes send or have stored, with nothing else to go by.
	"admin.flushRecords":                 "Recorder.error is exactly records.ErrSlow",
	"admin/http/api.replyCodeOf":         "the name of an AMQP reply code begins a gRPC status",
	"admin/standby.mayPromote":           "the stored report ends with the primary's refusal",
	"cmd/brokerctl/internal/ctl.explain": "a node that ignores the field files finds no definitions",

	// No decision depends on the words.
	"admin/standby.follow":          "stores a failure once",
	"cluster/auth/httpauth.request": "cuts a quoted response off",
	"cluster/membership.join":       "logs a failure once",
	"internal/certs.reload":         "logs a failure once",
}

var (
	// textCall matches the functions that return the text of an error, and textField the fields.
	textCall  = regexp.MustCompile(`^(Error|GetError|Message|textOf)$`)
	textField = regexp.MustCompile(`^(Error|LastError|Text|ReplyText|Description|Reason|Refusal)$`)
	// searchCall matches the functions of strings and regexp that search a text.
	searchCall = regexp.MustCompile(`^(Contains|HasPrefix|HasSuffix|Cut.*|(Last)?Index|EqualFold|(Match|Find).*String.*)$`)
)

// lastName returns f for the expressions f and x.f.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// errorTexts holds the names of a function's variables that were given the text of an error.
type errorTexts map[string]bool

// isText reports whether e is the text of an error.
func (vars errorTexts) isText(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return vars[e.Name]
	case *ast.CallExpr:
		name := lastName(e.Fun)
		if name == "ToLower" || name == "TrimSpace" || name == "TrimPrefix" {
			return slices.ContainsFunc(e.Args, vars.mayBeText)
		}
		return textCall.MatchString(name) && (len(e.Args) == 0 || name == "textOf")
	}
	return false
}

// mayBeText is isText where e is known to be a string. Fields of these names have other types too.
func (vars errorTexts) mayBeText(e ast.Expr) bool {
	field, ok := e.(*ast.SelectorExpr)
	return vars.isText(e) || (ok && textField.MatchString(field.Sel.Name))
}

// compares reports whether text == other looks at the words of an error.
func (vars errorTexts) compares(text, other ast.Expr) bool {
	literal, ok := other.(*ast.BasicLit)
	if ok && strings.Contains(literal.Value, " ") {
		return vars.mayBeText(text)
	}
	empty := lastName(other) == "nil" || (ok && literal.Value == `""`)
	return vars.isText(text) && !empty
}

// readsErrorText reports whether code searches or compares the text of an error. It goes by names and
// not by types, which keeps it fast, and it does not follow a text into another function.
func readsErrorText(code ast.Node) bool {
	vars := errorTexts{}
	for n := range ast.Preorder(code) {
		found := false
		switch n := n.(type) {
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				if name, ok := n.Lhs[i].(*ast.Ident); ok && vars.isText(value) {
					vars[name.Name] = true
				}
			}
		case *ast.CallExpr:
			found = searchCall.MatchString(lastName(n.Fun)) && len(n.Args) > 0 && vars.mayBeText(n.Args[0])
		case *ast.BinaryExpr:
			found = (n.Op == token.EQL || n.Op == token.NEQ) && (vars.compares(n.X, n.Y) || vars.compares(n.Y, n.X))
		case *ast.SwitchStmt:
			found = vars.isText(n.Tag)
		}
		if found {
			return true
		}
	}
	return false
}

func TestNoCodeDecidesByErrorTexts(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	unused := maps.Clone(textReaders)
	eachSource(t, os.DirFS("../.."), parser.SkipObjectResolution, func(name string, file *ast.File) {
		if strings.HasPrefix(name, "test/") {
			return
		}
		for _, d := range file.Decls {
			if !readsErrorText(d) {
				continue
			}
			place := name
			if f, ok := d.(*ast.FuncDecl); ok {
				place = path.Dir(name) + "." + f.Name.Name
			}
			delete(unused, place)
			if textReaders[place] == "" {
				t.Errorf("%s looks into the text of an error; give the error a cause, and use errors.Is", place)
			}
		}
	})
	for place := range unused {
		t.Errorf("%s reads no error text any more; remove it from textReaders", place)
	}
}

func TestReadersOfErrorTextsAreFound(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]bool{
		`_ = strings.Contains(err.Error(), "full")`:             true,
		`_ = strings.HasSuffix(strings.ToLower(e.Text), full)`:  true,
		`s := status.Convert(err).Message(); re.MatchString(s)`: true,
		`_ = full != err.Error()`:                               true,
		`_ = e.Description == "is full"`:                        true,
		`switch err.Error() {}`:                                 true,
		`_ = r.GetError() != ""`:                                false,
		`log(err.Error()); strings.Contains(name, "full")`:      false,
	} {
		f, err := parser.ParseExpr("func() {" + code + "}")
		if err != nil {
			t.Fatal(err)
		}
		if got := readsErrorText(f); got != want {
			t.Errorf("%s: got %v, want %v", code, got, want)
		}
	}
}
