package admin

import (
	"regexp"
	"regexp/syntax"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/pcre"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// regexTime bounds the time spent matching all names of a list.
	regexTime = 2 * time.Second
	// regexLooks is the number of names between clock readings.
	regexLooks = 16
)

// filter applies name_prefix and name_regex to one list. Check err afterwards.
type filter struct {
	prefix string
	expr   *regexp.Regexp // nil: all
	part   string         // see foldedLiteral
	looked int            // names matched against expr
	until  time.Time      // deadline, set at the first name
	err    error          // set when time is up; from then on nothing matches
}

func newFilter(prefix, expr string) (f *filter, err error) {
	f = &filter{prefix: prefix}
	f.expr, err = newRegex("name_regex", expr)
	if err == nil {
		f.part = foldedLiteral(expr)
	}
	return f, err
}

// foldedLiteral returns expr's text in lower case if it is a case-insensitive ASCII literal.
func foldedLiteral(expr string) string {
	re, err := syntax.Parse(expr, syntax.Perl)
	if err != nil || re.Op != syntax.OpLiteral || re.Flags&syntax.FoldCase == 0 {
		return ""
	}
	for _, r := range re.Rune {
		if r >= utf8.RuneSelf {
			return ""
		}
	}
	return strings.ToLower(string(re.Rune))
}

// newRegex compiles an expression of a request, nil for none.
func newRegex(field, expr string) (*regexp.Regexp, error) {
	if expr == "" {
		return nil, nil
	}
	if len(expr) > MaxRegex {
		return nil, violation(field, "got %d bytes, want at most %d", len(expr), MaxRegex)
	}
	re, err := regexp.Compile(expr)
	if err != nil {
		return nil, violation(field, "want a regular expression of RE2; %v", err)
	}
	return re, nil
}

// checkRegexes refuses a request whose regular expressions cost too much.
func (s *Server) checkRegexes(request any) (refusal error) {
	check := func(field, expr string, use pcre.Use) {
		if expr == "" || len(expr) > MaxRegex || !s.opts.Broker.Adopted(upgrade.CompiledBounds) { // newRegex refuses a long one
			return
		}
		if err := pcre.CheckCost(expr, use); err != nil {
			refusal = violation(field, "want a simpler regular expression; %v", err)
		}
	}
	if r, ok := request.(interface{ GetNameRegex() string }); ok {
		check("name_regex", r.GetNameRegex(), pcre.ForNames)
	}
	if r, ok := request.(interface{ GetVhostRegex() string }); ok {
		check("vhost_regex", r.GetVhostRegex(), pcre.ForNames)
	}
	if r, ok := request.(interface{ GetFilter() *adminv1.MessageFilter }); ok {
		check("filter.routing_key_regex", r.GetFilter().GetRoutingKeyRegex(), pcre.ForMessages)
	}
	return refusal
}

// all reports whether all names pass.
func (f *filter) all() bool { return f.prefix == "" && f.expr == nil }

func (f *filter) match(name string) bool {
	return strings.HasPrefix(name, f.prefix) && (f.expr == nil || f.matchExpr(name))
}

func (f *filter) matchExpr(name string) bool {
	if f.part != "" {
		if found, ascii := containsFolded(name, f.part); ascii {
			return found
		}
	}
	if f.looked%regexLooks == 0 {
		now := time.Now()
		if f.looked == 0 {
			f.until = now.Add(regexTime)
		}
		if f.err == nil && now.After(f.until) {
			f.err = violation("name_regex", "the expression takes too long for this list")
		}
	}
	f.looked++
	return f.err == nil && f.expr.MatchString(name)
}

// containsFolded searches name for the lower-case part, ignoring case. It gives up, with ascii
// false, at a non-ASCII character, because some of those fold to ASCII letters.
func containsFolded(name, part string) (found, ascii bool) {
	for i := range len(name) {
		if name[i] >= utf8.RuneSelf {
			return false, false
		}
		if found || lower(name[i]) != part[0] || len(name)-i < len(part) {
			continue
		}
		k := 1
		for k < len(part) && lower(name[i+k]) == part[k] {
			k++
		}
		found = k == len(part)
	}
	return found, true
}

func lower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		c += 'a' - 'A'
	}
	return c
}
