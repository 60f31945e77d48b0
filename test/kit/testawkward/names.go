package testawkward

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxName is the length in bytes of the longest name, which is that of AMQP's short string.
const maxName = 255

// families are the names. Faulty code takes the members of a family for each other.
var families = [][]string{
	// Prefixes. Joined without a separator, (a, aa) is (aa, a).
	{"a", "aa", "aaa", ""},
	// Separators, with which joined names are ambiguous in the same way.
	{"a", "a/a", "a/", "/"},
	{"a", "a.a", "a.", "."},
	{"a", "a\x00a", "a\x00", "\x00"},
	{"a", "a:a", "a,a", "a=a", "a;a"},
	// Regular expressions that match their siblings, or not themselves, or do not compile.
	{"aa", "a.", ".*", "a*", "a|aa"},
	{"a", "^a$", "[a]", "(a)", "a+", "a{1}"},
	{"(", "[", `\`, `\E`, `\Q`, "a)"},
	// Wildcards of topics, of MQTT, of globs and of SQL.
	{"a.a", "*", "#", "a.*", "a.#"},
	{"a/a", "+", "a/+", "a/#", "$a"},
	{"aa", "a?", "**", "a%", "a_"},
	// Variables of permissions, templates and formats.
	{"{username}", "{vhost}", "{client_id}", "${a}", "$1", "%s"},
	// Escapes and quotes.
	{"a/a", "a%2Fa", "a%252Fa", "a+a", "a a"},
	{`"`, `'`, `\"`, `"a"`, "<a>&", "`a`"},
	// White space and control characters.
	{"a", " a", "a ", "a\n", "a\ta", "a\r\na", "\x1b[2Ja"},
	// Case, composition, look-alikes, and characters of two to four bytes.
	{"a", "A", "\u00e4", "a\u0308", "\u0430"},
	{"k", "K", "\u212a", "\u202ek", "\U0001F600"},
	// Bytes that are no UTF-8, and what decoders replace them with.
	{"\xff", "\xfe", "\xc3", "\ufffd"},
	// What parsers take for another type, for a path or for an option.
	{"1", "01", "1.0", "-1", "true", "null", "~"},
	{".", "..", "../a", "-a", "--"},
	// Long names that differ only at the end.
	{
		strings.Repeat("a", maxName), strings.Repeat("a", maxName-1), strings.Repeat("a", maxName-1) + "b",
		strings.Repeat("\u20ac", maxName/3),
	},
}

// A Rule says which names the code under test accepts. Pass one only where the product has it.
type Rule func(name string) bool

// NotEmpty is the Rule that excludes the empty name.
func NotEmpty(name string) bool { return name != "" }

// UTF8 is the Rule of JSON and of protobuf's strings.
func UTF8(name string) bool { return utf8.ValidString(name) }

// NoControls is the Rule that excludes control characters.
func NoControls(name string) bool { return !strings.ContainsFunc(name, unicode.IsControl) }

// Without returns the Rule that excludes names with any of the characters.
func Without(characters string) Rule {
	return func(name string) bool { return !strings.ContainsAny(name, characters) }
}

// Families returns the groups of names that are easily confused, as far as the rules allow them.
// Each has at least two. A test that goes through all of them depends on no seed to meet each kind.
func Families(rules ...Rule) (allowed [][]string) {
	for _, family := range families {
		family = slices.DeleteFunc(slices.Clone(family), func(name string) bool {
			return slices.ContainsFunc(rules, func(allows Rule) bool { return !allows(name) })
		})
		if len(family) >= 2 {
			allowed = append(allowed, family)
		}
	}
	return allowed
}

// All returns the names of all [Families], sorted, each once.
func All(rules ...Rule) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(Families(rules...)...))))
}

// Name returns any name that the rules allow.
func (s Source) Name(rules ...Rule) string { return s.Names(1, rules...)[0] }

// Names returns n different names that the rules allow, from as few families as it can. A model
// draws a few at its start and uses only those, so that its steps meet the same objects.
func (s Source) Names(n int, rules ...Rule) (names []string) {
	for left := Families(rules...); len(names) < n; {
		if len(left) == 0 {
			panic(fmt.Sprintf("the rules allow only %d names, not %d", len(names), n))
		}
		family := slices.DeleteFunc(take(s, &left), func(name string) bool { return slices.Contains(names, name) })
		names = append(names, s.Some(n-len(names), family)...)
	}
	return names
}

// Some returns n names of a family in random order, or all if it has fewer.
func (s Source) Some(n int, family []string) (names []string) {
	for left := slices.Clone(family); len(names) < n && len(left) > 0; {
		names = append(names, take(s, &left))
	}
	return names
}

// take removes a random element from a list, and returns it.
func take[T any](s Source, list *[]T) T {
	i := s.intN(len(*list))
	taken := (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return taken
}
