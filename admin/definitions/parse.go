package definitions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/textfile"
)

// maxFile bounds a file in bytes: some million queues or bindings.
const maxFile = 512 << 20

// maxMistakes ends the reading of a file. Each mistake costs time and memory, also when not shown.
const maxMistakes = 100_000

// Parse reads definitions in the format of RabbitMQ 3.8 to 4.x; file names them in messages. It
// makes all checks that need no broker, and returns a bounded [Errors], or the error of ctx. data
// must not change while the definitions or their plans are in use.
//
// Unknown fields and reserved names, which RabbitMQ ignores too, cause warnings. So do definitions
// that have no effect here. With a context from [cluster.Restore], the limits on new input are off.
func Parse(ctx context.Context, data []byte, file string) (*Definitions, error) {
	return parse(ctx, data, file, false)
}

// ParseValid is like Parse, but lists invalid definitions in Skipped. Syntax errors still fail.
func ParseValid(ctx context.Context, data []byte, file string) (*Definitions, error) {
	return parse(ctx, data, file, true)
}

type targetKey struct{}

// target is what the parser knows of the cluster that is to get the definitions.
type target struct {
	state        *meta.State // may be nil
	likeRabbitMQ bool        // see cluster.Admin.ToolsLikeRabbitMQ
}

func targetOf(ctx context.Context) target {
	t, _ := ctx.Value(targetKey{}).(target)
	return t
}

// For returns a context in which parsing follows the behaviour of b's cluster. It then refuses the
// patterns that cost too much there before it compiles them. Otherwise only [Apply] refuses them.
func For(ctx context.Context, b *cluster.Broker) context.Context {
	return context.WithValue(ctx, targetKey{}, target{b.State(), b.Admin().ToolsLikeRabbitMQ()})
}

func (p *parser) likeRabbitMQ() bool { return targetOf(p.ctx).likeRabbitMQ }

func (p *parser) checkTags(entity string, tags []string) error {
	if p.likeRabbitMQ() || p.restores {
		return nil
	}
	return cluster.CheckPlainTags(entity, tags)
}

// affordable is cluster.CheckCost. It reports a problem at i.
func (p *parser) affordable(f *fields, i item, e meta.Entity) bool {
	err := cluster.CheckCost(p.ctx, targetOf(p.ctx).state, e)
	if err != nil {
		p.checked(f, i, err)
	}
	return err == nil
}

func parse(ctx context.Context, data []byte, file string, skip bool) (*Definitions, error) {
	if len(data) > maxFile {
		return nil, Errors{{Position: Position{File: file}, Text: fmt.Sprintf("%d bytes, want at most %d", len(data), maxFile)}}
	}
	data = textfile.UTF8(data)
	p := &parser{ctx: ctx, d: newDefinitions(), src: &source{name: file, data: data}, restores: cluster.Restores(ctx)}
	p.d.restores = p.restores
	if skip {
		p.wrong.most = maxSkipped
	}
	p.s = &scanner{src: p.src, data: data, most: wire.MaxRequestValues}
	if p.restores { // a stored value takes at least a byte
		p.s.most, p.s.deepest = meta.MaxCommandLen, maxStoredNesting
	}
	if err := p.file(); err != nil {
		var problem *Problem
		if !errors.As(err, &problem) {
			return nil, err
		}
		if skip { // only this problem is fatal
			return nil, Errors{problem}
		}
		p.wrong.add(problem)
		return nil, p.wrong.err()
	}
	p.checkFormat()
	if skip || len(p.wrong.list) == 0 {
		p.d.unique(&p.wrong)
	}
	p.d.Warnings = p.warnings.all()
	if skip {
		p.d.Skipped = p.wrong.all()
		return p.d, nil
	}
	if err := p.wrong.err(); err != nil {
		return nil, err
	}
	return p.d, nil
}

type parser struct {
	ctx      context.Context
	restores bool // see cluster.Restore
	d        *Definitions
	src      *source
	s        *scanner
	wrong    problems
	warnings problems

	format string // rabbitmq_definition_format
	own    value  // the file's OfOneVHost fields
	// without are items that name no vhost; with says that others do.
	without []item
	with    bool
}

// ignored are top-level fields that say where a file comes from.
var ignored = []string{"rabbit_version", "rabbitmq_version", "product_name", "product_version", "original_cluster_name", "explanation",
	"original_vhost_name", "vhost", "lavinmq_version"}

// file parses the whole file. It returns only fatal errors, such as bad syntax.
func (p *parser) file() error {
	if p.s.peek() != '{' {
		return p.s.wrong(p.s.pos, "found %s, want an object with definitions, which starts with {", p.s.found())
	}
	err := p.s.object(func(name string, at int) error {
		if read := sections[Kind(name)]; read != nil {
			return p.section(Kind(name), read)
		}
		v, err := p.s.value()
		if err != nil {
			return err
		}
		switch {
		case p.s.full():
			return p.s.wrong(at, "want at most %d values outside the lists of definitions", wire.MaxValues)
		case name == "rabbitmq_definition_format":
			if v.kind != text || v.text != formatCluster && v.text != formatVHost {
				p.reject(&v, name, "want "+quote(formatCluster)+" or "+quote(formatVHost))
			}
			p.format = v.text
		case slices.Contains(OfOneVHost, name):
			p.own.members = append(p.own.members, member{name: name, at: at, value: v})
		case !slices.Contains(ignored, name):
			p.warn(at, name, "no field of definitions, ignored"+p.nearest(name))
		}
		return nil
	})
	if err != nil {
		return err
	}
	if p.s.space(); p.s.pos < len(p.s.data) {
		return p.s.wrong(p.s.pos, "found %s after the end of the definitions", p.s.found())
	}
	return nil
}

// nearest suggests a section whose name was perhaps meant.
func (p *parser) nearest(name string) string {
	for _, k := range kinds {
		if strings.EqualFold(strings.Trim(string(k), "s"), strings.Trim(strings.ReplaceAll(name, "-", "_"), "s")) {
			return ", did you mean " + string(k) + "?"
		}
	}
	return ""
}

// section reads a list of items, one at a time.
func (p *parser) section(k Kind, read func(*parser, *fields)) error {
	p.d.sections[k] = true
	if p.s.peek() != '[' {
		v, err := p.s.value()
		if err == nil {
			p.reject(&v, string(k), "want a list")
		}
		return err
	}
	index := 0
	defer func(outside int) { p.s.values = outside }(p.s.values)
	return p.s.list(func() error {
		if p.wrong.more > maxMistakes {
			return p.s.wrong(p.s.pos, "more than %d mistakes; the rest is not read", maxMistakes)
		}
		p.s.values = 0
		v, err := p.s.value()
		if err = cmp.Or(p.ctx.Err(), err); err != nil {
			return err
		}
		f := &fields{p: p, v: &v, section: k, index: index}
		index++
		if v.kind != object {
			p.reject(&v, f.path(), "want an object")
			return nil
		}
		before, right := len(p.wrong.list)+p.wrong.more, len(p.d.items[k])
		if p.s.full() {
			p.reject(&v, f.path(), fmt.Sprintf("want at most %d values in it", wire.MaxValues))
		} else {
			read(p, f)
			f.unknown()
		}
		if len(p.wrong.list)+p.wrong.more > before && len(p.d.items[k]) == right {
			p.d.refused = append(p.d.refused, refused{k, textOf(&v, "vhost"), textOf(&v, "name")})
		}
		return nil
	})
}

func (p *parser) reject(v *value, field, want string) {
	p.wrong.add(&Problem{Position: place{p.src, v.at}.position(), Field: field, Value: p.shown(v), Text: "found " + v.kind.String() + ", " + want})
}

// shown returns a shortened scalar for a message. Lists and objects would not help the reader.
func (p *parser) shown(v *value) string {
	switch v.kind {
	case text:
		return quote(v.text)
	case number, boolean:
		if len(v.text) > 80 {
			return v.text[:80] + "..."
		}
		return v.text
	}
	return ""
}

func (p *parser) warn(at int, field, what string) {
	p.warnings.add(&Problem{Position: place{p.src, at}.position(), Field: field, Text: what})
}

// checked adds an item unless a check refused it.
func (p *parser) checked(f *fields, i item, err error) {
	if err == nil {
		p.d.add(i)
		return
	}
	p.wrong.add(refusal(place{p.src, culprit(f.v, err).at}, i.path(), err))
}

// culprit returns the value in v that err is about, or v if that is unknown.
func culprit(v *value, err error) *value {
	var argument *cluster.ArgumentError
	if errors.As(err, &argument) {
		if m := v.find(func(name string) bool { return name == argument.Field }); m != nil {
			return m
		}
		return v
	}
	bad, ok := errors.AsType[wire.BadArgument](err)
	if args := v.get("arguments"); ok && args != nil {
		if m := args.find(func(name string) bool { return name == string(bad) }); m != nil {
			return m
		}
	}
	return v
}

// homeless records whether an item names its vhost, as it must in a cluster's file.
func (p *parser) homeless(i item, given bool) {
	if given {
		p.with = true
	} else {
		p.without = append(p.without, i)
	}
}

// checkFormat detects a single-vhost file: it declares that format, or names no vhost.
func (p *parser) checkFormat() {
	d := p.d
	whole := p.format == formatCluster || p.with
	for _, k := range []Kind{VHosts, Users, Permissions, TopicPermissions, GlobalParameters} {
		whole = whole || len(d.items[k]) > 0
	}
	if p.format == formatVHost {
		d.detached = true
		for _, k := range []Kind{VHosts, Users, Permissions, TopicPermissions, GlobalParameters} {
			for _, i := range d.items[k] {
				p.wrong.add(&Problem{Position: i.where().position(), Field: i.path(), Text: "definitions of one vhost (" + formatVHost + ") cannot have " + string(k)})
			}
			delete(d.items, k)
		}
		p.ownVHost()
		return
	}
	if len(p.without) > 0 && !whole {
		d.detached = true
		p.ownVHost()
		return
	}
	for _, i := range p.without {
		p.wrong.add(&Problem{Position: i.where().position(), Field: i.path() + ".vhost",
			Text: "missing; want the name of a vhost, because other definitions in the file are of a whole cluster"})
		d.items[i.kind()] = slices.DeleteFunc(d.items[i.kind()], func(other item) bool { return other == i })
	}
}

// fields reads the members of one item. Its methods report mistakes to p and return zero values.
type fields struct {
	p       *parser
	v       *value
	section Kind
	index   int
	prefix  string // path of v within the item, such as .value
	known   []string
	bad     bool
}

func (f *fields) path() string { return f.origin().path() + f.prefix }

func (f *fields) origin() origin { return origin{place{f.p.src, f.v.at}, f.section, f.index} }

// take returns a member and marks it as known.
func (f *fields) take(name string) *value {
	f.known = append(f.known, name)
	return f.v.get(name)
}

func (f *fields) reject(v *value, name, want string) {
	f.bad = true
	f.p.reject(v, f.path()+"."+name, want)
}

// refuse is reject for a value of the right kind.
func (f *fields) refuse(at *value, name, text string) {
	f.bad = true
	f.p.wrong.add(&Problem{Position: place{f.p.src, at.at}.position(), Field: f.path() + "." + name, Value: f.p.shown(at), Text: text})
}

func (f *fields) missing(name, want string) {
	f.bad = true
	f.p.wrong.add(&Problem{Position: place{f.p.src, f.v.at}.position(), Field: f.path() + "." + name, Text: "missing; want " + want})
}

// text returns a required string.
func (f *fields) text(name string) string {
	v := f.take(name)
	if v == nil {
		f.missing(name, "a string")
		return ""
	}
	return f.string(v, name)
}

// optional returns a string that may be missing or null.
func (f *fields) optional(name string) (s string, given bool) {
	v := f.take(name)
	if v == nil || v.kind == null {
		return "", false
	}
	return f.string(v, name), true
}

func (f *fields) string(v *value, name string) string {
	if v.kind != text {
		f.reject(v, name, "want a string")
		return ""
	}
	return v.text
}

func (f *fields) bool(v *value, name string) bool {
	if v.kind != boolean {
		f.reject(v, name, "want true or false")
		return false
	}
	return v.text == "true"
}

// flag returns a boolean, or otherwise if it is missing or null.
func (f *fields) flag(name string, otherwise bool) bool {
	v := f.take(name)
	if v == nil || v.kind == null {
		return otherwise
	}
	return f.bool(v, name)
}

// tags returns a list of strings, which older versions wrote as one string with commas.
func (f *fields) tags(v *value, name string) (tags []string) {
	switch {
	case v == nil || v.kind == null:
	case v.kind == text:
		for t := range strings.SplitSeq(v.text, ",") {
			if t = strings.TrimSpace(t); t != "" {
				tags = append(tags, t)
			}
		}
	case v.kind == array:
		for i := range v.items {
			tags = append(tags, f.string(&v.items[i], fmt.Sprintf("%s[%d]", name, i)))
		}
	default:
		f.reject(v, name, "want a list of strings")
	}
	return tags
}

// arguments returns an encoded field table; missing, null and [] are an empty one.
func (f *fields) arguments() []byte {
	v := f.take("arguments")
	if v == nil || v.kind == null || v.kind == array && len(v.items) == 0 {
		return nil
	}
	if v.kind != object {
		f.reject(v, "arguments", "want an object")
		return nil
	}
	t, wrong := tableOf(v)
	if wrong != nil {
		f.refuse(wrong.value, "arguments"+wrong.path, wrong.want)
		return nil
	}
	content := t.Encode()
	if len(content) > maxArguments && f.p.restores {
		narrow(wire.TableValue(t))
		return t.Encode()
	}
	if len(content) > maxArguments {
		f.refuse(v, "arguments", fmt.Sprintf("%d bytes when encoded, want at most %d", len(content), maxArguments))
		return nil
	}
	return content
}

// raw returns a value that is stored as JSON.
func (f *fields) raw(v *value, name string) []byte {
	if v == nil {
		f.missing(name, "a value")
		return nil
	}
	content := appendValue(nil, v, false)
	if len(content) > maxRaw && !f.p.restores {
		f.refuse(v, name, fmt.Sprintf("%d bytes, want at most %d", len(content), maxRaw))
		return nil
	}
	return content
}

func (f *fields) vhost() (name string, given bool) {
	name, given = f.optional("vhost")
	if given && name == "" && !f.bad {
		f.refuse(f.v.get("vhost"), "vhost", "want the name of a vhost")
	}
	return name, given
}

// unknown warns about members that were not read, and would be lost silently.
func (f *fields) unknown() {
	for i := range f.v.members {
		if m := &f.v.members[i]; !slices.Contains(f.known, m.name) {
			f.p.warn(m.at, f.path()+"."+m.name, "no field of "+string(f.section)+" here, ignored")
		}
	}
}
