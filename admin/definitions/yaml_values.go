package definitions

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/brokerd/brokerd/amqp/wire"
)

// converter turns the nodes of one YAML document into the values that the same file has in JSON. The
// shape of a field decides what an unquoted scalar means, so a name is never taken for a number.
// A mistake within an item refuses that item. Errors that the methods return end the file.
type converter struct {
	p    *parser
	left *int // what remains of the expansion

	path   []string // to the current value, such as queues, [3], .name
	values int      // in the current item
	depth  int
}

// yamlMember is a member of a mapping, with its merge keys resolved.
type yamlMember struct{ key, value *yaml.Node }

// What counts towards the expansion besides text. Items and documents stay in memory.
const (
	nodeCost     = 4
	itemCost     = 128
	documentCost = 256
)

// document parses the top level.
func (c *converter) document(root *yaml.Node) error {
	if root = resolved(root); root.Kind != yaml.MappingNode {
		return c.fatal(root, "want sections of definitions, such as queues: and bindings:")
	}
	c.p.at = c.p.src.offset(root)
	*c.left -= documentCost
	before := c.p.mistakes()
	members, err := c.members(root)
	if err != nil {
		return err
	}
	if c.p.mistakes() > before && c.p.skip { // a whole section would be missing
		return c.p.wrong.list[len(c.p.wrong.list)-1]
	}
	for _, m := range members {
		name := m.key.Value
		c.path, c.values = append(c.path[:0], name), 0
		if sections[Kind(name)] != nil {
			err = c.section(Kind(name), m.value)
		} else {
			err = c.topField(m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *converter) topField(m yamlMember) error {
	v, err := c.value(m.value, fileShape.member(m.key.Value))
	if err == nil {
		c.p.topField(m.key.Value, c.p.src.offset(m.key), v)
	}
	return err
}

func (c *converter) section(k Kind, list *yaml.Node) error {
	c.p.hasSection(k)
	if list = resolved(list); list.Kind != yaml.SequenceNode {
		// An empty section is not taken for an empty list: a prune would delete all of its kind.
		c.mistake(list, "", "want a list, in which each item begins with a dash, or [] for none")
		return nil
	}
	for index, n := range list.Content {
		if err := c.p.goOn(c.p.src.offset(n)); err != nil {
			return err
		}
		c.path, c.values = append(c.path[:1], "["+strconv.Itoa(index)+"]"), 0
		*c.left -= itemCost
		before := c.p.mistakes()
		v, err := c.value(n, itemShapes[k])
		switch {
		case err != nil:
			return err
		case c.p.mistakes() > before:
			c.p.refuseItem(k, &v)
		default:
			c.p.item(k, index, &v, false)
		}
	}
	return nil
}

// resolved returns what an alias stands for, and any other node as it is.
func resolved(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }

func (c *converter) problem(n *yaml.Node, shown, text string) *Problem {
	return &Problem{Position: place{c.p.src, c.p.src.offset(n)}.position(), Field: strings.Join(c.path, ""), Value: shown, Text: text}
}

func (c *converter) mistake(n *yaml.Node, shown, text string) {
	if c.p.wrong.full() { // aliases can repeat a mistake a million times
		c.p.wrong.more++
		return
	}
	c.p.wrong.add(c.problem(n, shown, text))
}

func (c *converter) fatal(n *yaml.Node, text string) error {
	c.path = c.path[:min(len(c.path), 2)]
	return c.problem(n, "", text)
}

// spend counts a node that is visited. Aliases make a small file visit any number of them.
func (c *converter) spend(n *yaml.Node) error {
	*c.left -= nodeCost + len(n.Value)
	c.values++
	switch {
	case *c.left < 0:
		return c.fatal(n, "too many definitions for YAML, with its aliases written out; use fewer aliases, or write large files as JSON")
	case c.values > 2*wire.MaxRequestValues: // names count too
		return c.fatal(n, fmt.Sprintf("want at most %d values in it", wire.MaxValues))
	case c.depth > maxNesting:
		return c.fatal(n, fmt.Sprintf("nested deeper than %d levels, or an alias within its own anchor", maxNesting))
	}
	return nil
}

func (c *converter) value(n *yaml.Node, s *shape) (value, error) {
	v := value{at: c.p.src.offset(n)}
	if s.form == unreadForm {
		return v, nil
	}
	n = resolved(n)
	c.depth++
	defer func() { c.depth-- }()
	if err := c.spend(n); err != nil {
		return v, err
	}
	if n.Style&yaml.TaggedStyle != 0 && !slices.Contains([]string{"!!str", "!!seq", "!!map"}, n.Tag) {
		c.mistake(n, "", "has a YAML tag, which is not supported; put quotes around text that begins with !")
		return v, nil
	}
	var err error
	switch n.Kind {
	case yaml.MappingNode:
		v.kind = object
		v.members, err = c.object(n, s)
	case yaml.SequenceNode:
		v.kind = array
		v.items, err = c.list(n, s)
	default:
		v.kind, v.text = c.scalar(n, s.form)
	}
	return v, err
}

// within converts a value that is one step further along the path.
func (c *converter) within(step string, n *yaml.Node, s *shape) (value, error) {
	c.path = append(c.path, step)
	v, err := c.value(n, s)
	if err == nil {
		c.path = c.path[:len(c.path)-1]
	}
	return v, err
}

func (c *converter) list(n *yaml.Node, s *shape) (items []value, _ error) {
	for i, element := range n.Content {
		v, err := c.within("["+strconv.Itoa(i)+"]", element, s.element())
		if err != nil {
			return nil, err
		}
		items = append(items, v)
	}
	return items, nil
}

func (c *converter) object(n *yaml.Node, s *shape) ([]member, error) {
	members, err := c.members(n)
	if err != nil {
		return nil, err
	}
	converted := make([]member, len(members))
	for i, m := range members {
		name := m.key.Value
		v, err := c.within("."+name, m.value, s.member(name).beside(members))
		if err != nil {
			return nil, err
		}
		converted[i] = member{name: name, at: c.p.src.offset(m.key), value: v}
	}
	return converted, nil
}

// beside returns the shape that a field has among the given members of its object.
func (s *shape) beside(members []yamlMember) *shape {
	if s.byComponent == nil {
		return s
	}
	for _, m := range members {
		if m.key.Value == "component" {
			return cmp.Or(s.byComponent[resolved(m.value).Value], s)
		}
	}
	return s
}

// members lists a mapping. Its own members win over merged ones, and earlier merges over later ones.
func (c *converter) members(n *yaml.Node) (list []yamlMember, _ error) {
	lines := make(map[string]int, len(n.Content)/2)
	var merged []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		key := resolved(pair[0])
		if err := c.spend(key); err != nil {
			return nil, err
		}
		switch line, twice := lines[key.Value]; {
		case key.Kind != yaml.ScalarNode:
			c.mistake(key, "", "a list or an object in the place of a name; put quotes around text that begins with { or [")
			continue
		case key.Style&yaml.TaggedStyle != 0 && key.Tag != "!!str" && key.Tag != "!!merge":
			c.mistake(key, "", "a name with a YAML tag, which is not supported; put quotes around one that begins with !")
			continue
		case twice:
			c.mistake(key, "", fmt.Sprintf("%s is also on line %d; remove one of them, or begin a new item with a dash", quote(key.Value), line))
			continue
		}
		lines[key.Value] = key.Line
		if key.Tag != "!!merge" {
			list = append(list, yamlMember{key, pair[1]})
		} else if from := resolved(pair[1]); from.Kind == yaml.SequenceNode {
			merged = from.Content
		} else {
			merged = pair[1:]
		}
	}
	for _, from := range merged {
		more, err := c.merged(resolved(from))
		if err != nil {
			return nil, err
		}
		for _, m := range more {
			if _, has := lines[m.key.Value]; !has {
				lines[m.key.Value] = m.key.Line
				list = append(list, m)
			}
		}
	}
	return list, nil
}

// merged lists the members that a merge key brings from one node.
func (c *converter) merged(n *yaml.Node) ([]yamlMember, error) {
	c.depth++
	defer func() { c.depth-- }()
	if err := c.spend(n); err != nil {
		return nil, err
	}
	if n.Kind != yaml.MappingNode {
		c.mistake(n, "", "want an object after <<, or a list of objects")
		return nil, nil
	}
	return c.members(n)
}

var (
	jsonNumber = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?$`)
	// yamlNumber matches what YAML 1.1 or 1.2 takes for a number, except times such as 12:30.
	yamlNumber = regexp.MustCompile(`^[-+]?(([0-9][0-9_]*(\.[0-9_]*)?|\.[0-9][0-9_]*)([eE][-+]?[0-9]+)?|0[xX][0-9a-fA-F_]+|0[oObB][0-7_]+|\.(?i:inf|nan))$`)

	yamlFlags = map[string]string{"true": "true", "yes": "true", "on": "true", "false": "false", "no": "false", "off": "false"}
)

func isNull(s string) bool { return s == "~" || s == "null" || s == "Null" || s == "NULL" }

// scalar returns the kind and the text that a scalar has in a field of the given form.
func (c *converter) scalar(n *yaml.Node, f form) (kind, string) {
	typed, exact := n.Value, f == nameForm || f == secretForm || f == tagsForm || f == anyForm
	refuse := func(why string) (kind, string) {
		shown := ""
		if f != secretForm && typed != "" {
			shown = quote(typed)
		}
		c.mistake(n, shown, why)
		return null, ""
	}
	if n.Style != 0 {
		if block := n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0; block && exact && f != anyForm && strings.HasSuffix(typed, "\n") {
			return refuse("ends with a line break; write |- or >- to leave that out")
		}
		return text, typed
	}
	switch first, _ := utf8.DecodeRuneInString(typed); {
	case typed == "" && exact && f != tagsForm:
		return refuse(`has no value; put quotes around text that begins with #, or write "" for empty text`)
	case typed == "":
		return null, ""
	case exact && strings.ContainsRune("“”„‘’", first):
		return refuse("begins with a typographic quote, which YAML takes for text; use straight quotes")
	case exact && c.continues(n):
		return refuse("goes on in the next line; check the indentation of that, or put quotes around the text")
	}
	switch f {
	case secretForm:
		if isNull(typed) {
			return refuse("may mean no password, or one that is easy to guess; leave the field out, or put quotes around the password")
		}
		return text, typed
	case nameForm, proseForm:
		if isNull(typed) {
			c.p.warnings.add(c.problem(n, quote(typed), "is read as text; put quotes around it, or leave the field out to give it no value"))
		}
		return text, typed
	case wordForm, tagsForm:
		if isNull(typed) {
			return null, ""
		}
		return text, typed
	case flagForm:
		if flag, ok := yamlFlags[strings.ToLower(typed)]; ok {
			return boolean, flag
		}
	case integerForm:
		if jsonNumber.MatchString(typed) {
			return number, typed
		}
		if yamlNumber.MatchString(typed) {
			return refuse("want a number in decimal digits, without leading zeros or other signs")
		}
	}
	k, unclear := kindOf(typed)
	if unclear != "" {
		return refuse(unclear)
	}
	if k == boolean {
		return k, strings.ToLower(typed)
	}
	return k, typed
}

// continues reports whether an unquoted scalar is longer than the rest of its line.
func (c *converter) continues(n *yaml.Node) bool {
	src := c.p.src
	if n.Line >= len(src.lines) || !strings.ContainsAny(n.Value, " \n") {
		return false
	}
	return src.offset(n)+utf8.RuneCountInString(n.Value) >= int(src.lines[n.Line])
}

// kindOf types an unquoted scalar by itself, as for a header. It is a number only if an
// export would write that in the same way. Other spellings may be either, so unclear says what to do.
func kindOf(typed string) (k kind, unclear string) {
	switch {
	case slices.Contains([]string{"true", "True", "TRUE", "false", "False", "FALSE"}, typed):
		return boolean, ""
	case typed == "null", typed == "~":
		return null, ""
	case isNull(typed):
		return null, "may be text or no value; put quotes around text, or write null"
	case !yamlNumber.MatchString(typed):
		return text, ""
	case jsonNumber.MatchString(typed) && isShortest(typed):
		return number, ""
	}
	return null, "may be text or a number; put quotes around text, and write a number in its shortest decimal form, such as 10 or 1.1"
}

// isShortest reports whether a number of JSON has no digit or sign that its value would lose.
func isShortest(literal string) bool {
	if !strings.ContainsAny(literal, ".eE") {
		return literal != "-0"
	}
	f, err := strconv.ParseFloat(literal, 64)
	if err != nil {
		return false
	}
	return literal == string(appendFloat(nil, f)) || strings.TrimSuffix(literal, ".0") == strconv.FormatFloat(f, 'f', -1, 64)
}
