package definitions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/spelling"
)

// maxFile bounds a file in bytes: some million queues or bindings.
const maxFile = 512 << 20

// maxMistakes ends the reading of a file. Each mistake costs time and memory, also when not shown.
const maxMistakes = 100_000

// Parse reads definitions in the JSON of RabbitMQ 3.8 to 4.x; file names them in messages. It
// makes all checks that need no broker, and returns a bounded [Errors], or the error of ctx. data
// must not change while the definitions or their plans are in use.
//
// Unknown fields and reserved names, which RabbitMQ ignores too, cause warnings. So do definitions
// that have no effect here. With a context from [cluster.Restore], the limits on new input are off.
func Parse(ctx context.Context, data []byte, file string) (*Definitions, error) {
	return reading{}.parse(ctx, []File{{file, data}})
}

// ParseValid is like Parse, but lists invalid definitions in Skipped. Syntax errors still fail.
func ParseValid(ctx context.Context, data []byte, file string) (*Definitions, error) {
	return reading{skip: true}.parse(ctx, []File{{file, data}})
}

type targetKey struct{}

// target is what the parser knows of the cluster that is to get the definitions.
type target struct {
	state        *meta.State // may be nil
	likeRabbitMQ bool        // see cluster.Admin.ToolsLikeRabbitMQ
	defaultVHost string
}

func targetOf(ctx context.Context) target {
	t, _ := ctx.Value(targetKey{}).(target)
	return t
}

// For returns a context in which parsing follows the behaviour of b's cluster. It then refuses the
// patterns that cost too much there before it compiles them. Otherwise only [Apply] refuses them.
func For(ctx context.Context, b *cluster.Broker) context.Context {
	return context.WithValue(ctx, targetKey{}, target{b.State(), b.Admin().ToolsLikeRabbitMQ(), b.DefaultVHost()})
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

// parser reads one document.
type parser struct {
	reading
	ctx      context.Context
	restores bool // see cluster.Restore
	d        *Definitions
	src      *source
	// wrong and warnings are those of all documents.
	wrong, warnings *problems

	at     int    // of the first field, for messages about the whole document
	format string // of formatField
	own    value  // the file's OfOneVHost fields
	// without are items that name no vhost; with says that others do.
	without []item
	with    bool
}

func (s *fileSet) newParser(src *source) *parser {
	p := &parser{reading: s.reading, ctx: s.ctx, restores: cluster.Restores(s.ctx), d: newDefinitions(), src: src, wrong: &s.wrong, warnings: &s.warnings}
	p.d.restores = p.restores
	p.d.defaultVHost = targetOf(s.ctx).defaultVHost
	return p
}

func (p *parser) start() Position { return place{p.src, p.at}.position() }

func (p *parser) mistakes() int { return len(p.wrong.list) + p.wrong.more }

const formatField = "rabbitmq_definition_format"

// ignored are top-level fields that say where a file comes from, or are for editors.
var ignored = []string{"rabbit_version", "rabbitmq_version", "product_name", "product_version", "original_cluster_name", "explanation",
	"original_vhost_name", "vhost", "lavinmq_version", "$schema"}

// extensionPrefix begins top-level fields that are ignored too. YAML's anchors can stand there.
const extensionPrefix = "x-"

// file parses a whole JSON file. It returns only fatal errors, such as bad syntax.
func (p *parser) file() error {
	s := &scanner{src: p.src, data: p.src.data, most: wire.MaxRequestValues}
	if p.restores { // a stored value takes at least a byte
		s.most, s.deepest = meta.MaxCommandLen, maxStoredNesting
	}
	if s.peek() != '{' {
		return s.wrong(s.pos, "found %s, want an object with definitions, which starts with {", s.found())
	}
	p.at = s.pos
	err := s.object(func(name string, at int) error {
		if sections[Kind(name)] != nil {
			return p.section(s, Kind(name))
		}
		v, err := s.value()
		if err != nil {
			return err
		}
		if s.full() {
			return s.wrong(at, "want at most %d values outside the lists of definitions", wire.MaxValues)
		}
		p.topField(name, at, v)
		return nil
	})
	if err != nil {
		return err
	}
	if s.space(); s.pos < len(s.data) {
		return s.wrong(s.pos, "found %s after the end of the definitions", s.found())
	}
	return nil
}

// topField reads a top-level field that is no section.
func (p *parser) topField(name string, at int, v value) {
	switch {
	case name == formatField:
		if v.kind != text || v.text != formatCluster && v.text != formatVHost {
			p.reject(&v, name, "want "+quote(formatCluster)+" or "+quote(formatVHost))
		}
		p.format = v.text
	case slices.Contains(OfOneVHost, name):
		p.own.members = append(p.own.members, member{name: name, at: at, value: v})
	case !slices.Contains(ignored, name) && !strings.HasPrefix(name, extensionPrefix):
		p.unknownField(&member{name: name, at: at}, "", "no field of definitions", topFields)
		if len(p.d.stray) == 0 {
			p.d.stray = append(p.d.stray, &Problem{Position: place{p.src, at}.position(), Field: name,
				Text: "no field of definitions; if it is a misspelt section, an owner's prune would delete all of that. Correct or remove it"})
		}
	}
}

var topFields = fileShape.names()

// unknownField reports a member that is not read. path leads to it, and known are the right names.
func (p *parser) unknownField(m *member, path, what string, known []string) {
	list := p.wrong
	if !p.strict {
		list, what = p.warnings, what+", ignored"
	}
	if list.full() { // the search for a name is costly
		list.more++
		return
	}
	if meant := nearest(m.name, known); meant != "" {
		what += ", did you mean " + meant + "?"
	}
	list.add(&Problem{Position: place{p.src, m.at}.position(), Field: path + m.name, Text: what})
}

// nearest returns the known name that is most like name, or "" if none is like it.
func nearest(name string, known []string) (best string) {
	if len(name) > maxFieldName {
		return ""
	}
	name = strings.ToLower(name)
	least := len(name)/3 + 2
	for _, k := range known {
		distance := spelling.Distance(name, strings.ToLower(k))
		if len(name) >= 3 && strings.Contains(k, name) { // such as key for routing_key
			distance = min(distance, len(name)/3+1)
		}
		if distance < least {
			best, least = k, distance
		}
	}
	return best
}

// section reads a list of items in JSON, one at a time.
func (p *parser) section(s *scanner, k Kind) error {
	p.hasSection(k)
	if s.peek() != '[' {
		v, err := s.value()
		if err == nil {
			p.reject(&v, string(k), "want a list")
		}
		return err
	}
	index := 0
	defer func(outside int) { s.values = outside }(s.values)
	return s.list(func() error {
		if err := p.goOn(s.pos); err != nil {
			return err
		}
		s.values = 0
		v, err := s.value()
		if err != nil {
			return err
		}
		p.item(k, index, &v, s.full())
		index++
		return nil
	})
}

func (p *parser) hasSection(k Kind) {
	if k != expectedRoutes {
		p.d.sections[k] = true
	}
}

// goOn returns the reason not to read the item at a place, or nil.
func (p *parser) goOn(at int) error {
	if p.wrong.more > maxMistakes {
		return &Problem{Position: place{p.src, at}.position(), Text: fmt.Sprintf("more than %d mistakes; the rest is not read", maxMistakes)}
	}
	return p.ctx.Err()
}

// item reads an item of a section. partial says that it has too many values to be kept.
func (p *parser) item(k Kind, index int, v *value, partial bool) {
	f := &fields{p: p, v: v, section: k, index: index, known: make([]string, 0, 8)}
	if v.kind != object {
		p.reject(v, f.path(), "want an object")
		return
	}
	before, right := p.mistakes(), len(p.d.items[k])
	if partial {
		p.reject(v, f.path(), fmt.Sprintf("want at most %d values in it", wire.MaxValues))
	} else {
		sections[k](p, f)
		f.unknown()
		if p.strict && (k == Queues || k == Exchanges) {
			f.misspeltArguments(itemShapes[k].fields["arguments"])
		}
	}
	if p.mistakes() > before && len(p.d.items[k]) == right {
		p.refuseItem(k, v)
	}
}

func (p *parser) refuseItem(k Kind, v *value) {
	p.d.refused = append(p.d.refused, refused{k, textOf(v, "vhost"), textOf(v, "name")})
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
		*managedBy(i) = f.owner
		p.d.add(i)
		return
	}
	p.wrong.add(refusal(place{p.src, culprit(f.v, err).at}, i.path(), err))
}

// culprit returns the value in v that err is about, or v if that is unknown.
func culprit(v *value, err error) *value {
	if argument, ok := errors.AsType[*cluster.ArgumentError](err); ok {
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

// ofCluster are the kinds that the definitions of one vhost cannot have.
var ofCluster = []Kind{VHosts, Users, Permissions, TopicPermissions, GlobalParameters}

// ofOneVHost detects a single-vhost document: it declares that format, or names no vhost.
func (p *parser) ofOneVHost() bool {
	if p.format == formatVHost {
		return true
	}
	whole := p.format == formatCluster || p.with || slices.ContainsFunc(ofCluster, func(k Kind) bool { return len(p.d.items[k]) > 0 })
	return !whole && (len(p.without) > 0 || len(p.d.routes) > 0)
}

// fitsAnywhere reports whether the document can stand beside those of one vhost and of a cluster.
func (p *parser) fitsAnywhere() bool {
	return p.format != formatCluster && !p.with && len(p.d.items) == 0
}

// checkFormat refuses what does not belong into the definitions of one vhost, or of a cluster.
func (p *parser) checkFormat(oneVHost bool) {
	d := p.d
	if oneVHost {
		d.detached = true
		for _, k := range ofCluster {
			for _, i := range d.items[k] {
				p.wrong.add(&Problem{Position: i.where().position(), Field: i.path(), Text: "definitions of one vhost (" + formatVHost + ") cannot have " + string(k)})
			}
			delete(d.items, k)
		}
		p.ownVHost()
		return
	}
	if p.strict {
		for _, m := range p.own.members {
			p.unknownField(&m, "", "no field of the definitions of a cluster; move it into an item of vhosts", nil)
		}
	}
	const missing = "missing; want the name of a vhost, because other definitions in the file are of a whole cluster"
	d.routes = slices.DeleteFunc(d.routes, func(r route) bool {
		if r.vhost == "" {
			p.wrong.add(r.problem(".vhost", "", missing))
		}
		return r.vhost == ""
	})
	for _, i := range p.without {
		p.wrong.add(&Problem{Position: i.where().position(), Field: i.path() + ".vhost", Text: missing})
		d.items[i.kind()] = slices.DeleteFunc(d.items[i.kind()], func(other item) bool { return other == i })
	}
}
