package metrics

import (
	"bufio"
	"fmt"
	"math"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// view is one scrape of a path below /metrics. It streams the text format, because a Prometheus
// registry would hold every series of every object in memory.
type view struct {
	standalone bool // see Exporter.PerObject

	out      *bufio.Writer
	node     *Snapshot
	endpoint string
	prefix   string          // of the names that RabbitMQ has
	written  map[string]bool // names of metrics

	all            bool // every family is wanted
	families       []string
	vhosts, queues []string       // empty for all
	pattern        *regexp.Regexp // also selects queues; may be nil
	limit          int            // objects of one kind, 0 for all
}

// series is a metric that each object of a kind has. It is a counter if its name ends in _total.
type series[T any] struct {
	family string // of /metrics/detailed
	name   string // without the view's prefix, unless it begins with brokerd_
	help   string
	value  func(*T) float64
}

// absent is the value of a series that an object does not have at present.
const absent = -math.MaxFloat64

// row is an object with its labels in the text format.
type row[T any] struct {
	labels string
	object T
}

func (v *view) wants(family string) bool { return v.all || slices.Contains(v.families, family) }

func (v *view) wantsVHost(name string) bool {
	return len(v.vhosts) == 0 || slices.Contains(v.vhosts, name)
}

// Bounds of a regular expression for queues, which anybody may send.
const (
	maxPattern  = 2000 // bytes
	maxExpanded = 5000 // see expanded
)

// expanded estimates the size of the program for re, which has a copy for each repetition.
func expanded(re *syntax.Regexp) int {
	n := 1
	if re.Op == syntax.OpLiteral {
		n = len(re.Rune)
	}
	for _, sub := range re.Sub {
		n += expanded(sub)
	}
	return n * max(1, re.Min, re.Max)
}

func compilePattern(text string) (*regexp.Regexp, error) {
	if re, err := syntax.Parse(text, syntax.Perl); err == nil && expanded(re) > maxExpanded {
		return nil, fmt.Errorf("its repetitions have more than %d parts", maxExpanded)
	}
	return regexp.Compile(text)
}

// readPattern reads a single parameter queue as a regular expression too. Without Snapshot.Rabbit43 it
// does so only for one that looks like neither a name nor a prefix, and never fails.
func (v *view) readPattern() (err error) {
	if v.endpoint != "detailed" || len(v.queues) != 1 {
		return nil
	}
	switch text := v.queues[0]; {
	case len(text) > maxPattern:
		err = fmt.Errorf("it is longer than %d bytes", maxPattern)
	case v.node.Rabbit43 || text == ".*" || strings.ContainsAny(strings.TrimSuffix(text, "*"), `^$|([{*+?\`):
		v.pattern, err = compilePattern(text)
	}
	if !v.node.Rabbit43 {
		return nil
	}
	return err
}

func (v *view) wantsQueue(vhost, name string) bool {
	return v.wantsVHost(vhost) && (len(v.queues) == 0 || v.pattern != nil && v.pattern.MatchString(name) || slices.ContainsFunc(v.queues, func(q string) bool {
		prefix, open := strings.CutSuffix(q, "*")
		return q == name || open && strings.HasPrefix(name, prefix)
	}))
}

// writeTable writes the wanted series for the first objects, and returns how many it left out. It
// calls list only if a series is wanted.
func writeTable[T any](v *view, table []series[T], list func(add func(object T, labels ...string))) (leftOut int) {
	table = slices.DeleteFunc(slices.Clone(table), func(s series[T]) bool { return !v.wants(s.family) })
	if len(table) == 0 {
		return 0
	}
	var rows []row[T]
	list(func(object T, labels ...string) {
		if v.limit > 0 && len(rows) == v.limit {
			leftOut++
		} else {
			rows = append(rows, row[T]{formatLabels(labels), object})
		}
	})
	for _, s := range table {
		name := s.name
		if !strings.HasPrefix(name, "brokerd_") {
			name = v.prefix + name
		}
		if v.written[name] {
			continue // it is in two families
		}
		v.header(name, s.help)
		for i := range rows {
			if value := s.value(&rows[i].object); value != absent {
				v.sample(name, rows[i].labels, value)
			}
		}
	}
	return leftOut
}

func (v *view) header(name, help string) {
	kind := "gauge"
	if strings.HasSuffix(name, "_total") {
		kind = "counter"
	}
	v.written[name] = true
	fmt.Fprintf(v.out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, kind)
}

func (v *view) sample(name, labels string, value float64) {
	line := append(append(v.out.AvailableBuffer(), name...), labels...)
	line = strconv.AppendFloat(append(line, ' '), value, 'f', -1, 64)
	_, _ = v.out.Write(append(line, '\n')) // the client may be gone
}

// single writes a metric without labels.
func (v *view) single(name, help string, value float64) {
	v.header(name, help)
	v.sample(name, "", value)
}

var labelEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// formatLabels takes names and values in turn.
func formatLabels(pairs []string) string {
	parts := make([]string, 0, len(pairs)/2)
	for pair := range slices.Chunk(pairs, 2) {
		parts = append(parts, pair[0]+`="`+labelEscapes.Replace(valid(pair[1]))+`"`)
	}
	return "{" + strings.Join(parts, ",") + "}"
}

// valid makes a name fit for a label, which has to be UTF-8. Different names stay different: each
// invalid byte, and each byte of U+FFFD itself, becomes U+FFFD and two hex digits.
func valid(name string) string {
	if !strings.ContainsRune(name, utf8.RuneError) { // which also finds invalid bytes
		return name
	}
	var b []byte
	for len(name) > 0 {
		r, size := utf8.DecodeRuneInString(name)
		if r == utf8.RuneError {
			b, size = fmt.Appendf(b, "\uFFFD%02X", name[0]), 1
		} else {
			b = append(b, name[:size]...)
		}
		name = name[size:]
	}
	return string(b)
}

func one[T any](*T) float64 { return 1 }
