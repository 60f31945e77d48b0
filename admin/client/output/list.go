package output

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Format is how something is printed.
type Format string

// The formats.
const (
	Table Format = "table"
	JSON  Format = "json"
	YAML  Format = "yaml"
	CSV   Format = "csv"
	// TSV is tab-separated, as rabbitmqctl prints.
	TSV Format = "tsv"
)

// Formats are those that --output takes.
var Formats = []Format{Table, JSON, YAML, CSV}

// sample is the number of rows that determine column widths. Wider cells in later rows overflow.
const sample = 1000

// List prints rows as they come.
type List struct {
	w       *bufio.Writer
	format  Format
	names   []string
	headers bool
	rows    int
	held    [][]any
	widths  []int
	right   []bool
	fit     int // maximum line width, 0 for none
	csv     *csv.Writer
}

// NewList starts a list with the given columns. headers adds their names to a table or CSV.
func NewList(w io.Writer, format Format, names []string, headers bool) *List {
	l := &List{w: bufio.NewWriter(w), format: format, names: names, headers: headers}
	if format == CSV {
		l.csv = csv.NewWriter(l.w)
	}
	return l
}

// Fit truncates a table's cells to fit a line width, 0 for none. Call it before the first row.
func (l *List) Fit(width int) { l.fit = width }

// leastWidth is the minimum width of a truncated column.
const leastWidth = 8

// narrow shrinks the widest columns until a line fits.
func (l *List) narrow() {
	total := 2 * (len(l.widths) - 1)
	for _, w := range l.widths {
		total += w
	}
	for ; total > l.fit; total-- {
		widest := slices.Index(l.widths, slices.Max(l.widths))
		if l.widths[widest] <= leastWidth {
			return
		}
		l.widths[widest]--
	}
}

func cut(text string, width int) string {
	if utf8.RuneCountInString(text) <= width {
		return text
	}
	return string([]rune(text)[:max(width-1, 0)]) + "…"
}

// Row prints a row: one value for each column. The list keeps values.
func (l *List) Row(values []any) error {
	first := l.rows == 0
	l.rows++
	switch l.format {
	case JSON:
		separator := ",\n"
		if first {
			separator = "[\n"
		}
		b, err := encode(l.object(values))
		if err != nil {
			return err
		}
		_, err = l.w.WriteString(separator + "  " + string(b))
		return err
	case YAML:
		return writeYAML(l.w, []any{l.object(values)})
	case CSV, TSV:
		if first {
			if err := l.header(); err != nil {
				return err
			}
		}
		return l.cells(values)
	}
	if l.widths == nil {
		l.held = append(l.held, values)
		if len(l.held) < sample {
			return nil
		}
		return l.release()
	}
	return l.tableRow(values)
}

// Flush writes the buffered rows. They determine a table's column widths.
func (l *List) Flush() error {
	if l.format == Table && l.widths == nil && len(l.held) > 0 {
		if err := l.release(); err != nil {
			return err
		}
	}
	if l.csv != nil {
		l.csv.Flush()
		if err := l.csv.Error(); err != nil {
			return err
		}
	}
	return l.w.Flush()
}

// Close ends the list.
func (l *List) Close() (err error) {
	switch empty := l.rows == 0; {
	case empty && (l.format == JSON || l.format == YAML):
		_, err = l.w.WriteString("[]\n")
	case empty && (l.format == CSV || l.format == TSV):
		err = l.header()
	case l.format == JSON:
		_, err = l.w.WriteString("\n]\n")
	case l.format == Table && l.widths == nil:
		err = l.release()
	}
	return cmp.Or(err, l.Flush())
}

func (l *List) object(values []any) Object {
	o := make(Object, len(values))
	for i, v := range values {
		o[i] = Member{l.names[i], v}
	}
	return o
}

func writeYAML(w io.Writer, v any) error {
	n, err := node(v)
	if err != nil {
		return err
	}
	var b bytes.Buffer // the encoder would turn an error of w into a text
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := errors.Join(e.Encode(n), e.Close()); err != nil {
		return err
	}
	_, err = b.WriteTo(w)
	return err
}

func anys[T any](list []T) []any {
	values := make([]any, len(list))
	for i, v := range list {
		values[i] = v
	}
	return values
}

func (l *List) header() error {
	if !l.headers {
		return nil
	}
	return l.cells(anys(l.names))
}

func (l *List) cells(values []any) error {
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = Text(v)
	}
	if l.csv != nil {
		for i, text := range texts {
			texts[i] = noFormula(text)
		}
		return l.csv.Write(texts)
	}
	_, err := l.w.WriteString(strings.Join(texts, "\t") + "\n")
	return err
}

// formula matches where a spreadsheet would start a formula: at the start of a cell, and after a
// semicolon, which separates cells in many locales.
var formula = regexp.MustCompile(`(^|;)([ "]*[-+=@])`)

// noFormula puts an apostrophe before each formula. Negative numbers stay as they are.
func noFormula(text string) string {
	if !strings.ContainsAny(text, "-+=@") || strings.TrimRight(text, "0123456789.") == "-" {
		return text
	}
	return formula.ReplaceAllString(text, "$1'$2")
}

// release finds the widths of the columns and prints what was held.
func (l *List) release() error {
	l.widths = make([]int, len(l.names))
	l.right = make([]bool, len(l.names))
	if l.headers {
		for i, n := range l.names {
			l.widths[i] = utf8.RuneCountInString(n)
		}
	}
	for _, row := range l.held {
		for i, v := range row {
			l.widths[i] = max(l.widths[i], utf8.RuneCountInString(Text(v)))
			l.right[i] = l.right[i] || isNumber(v)
		}
	}
	if l.fit > 0 && len(l.widths) > 0 {
		l.narrow()
	}
	if l.headers && len(l.names) > 0 {
		if err := l.tableRow(anys(l.names)); err != nil {
			return err
		}
	}
	held := l.held
	l.held = nil
	for _, row := range held {
		if err := l.tableRow(row); err != nil {
			return err
		}
	}
	return nil
}

func isNumber(v any) bool {
	switch v.(type) {
	case int, int32, int64, uint32, uint64, float64:
		return true
	}
	return false
}

func (l *List) tableRow(values []any) error {
	var b strings.Builder
	for i, v := range values {
		text := Text(v)
		if l.fit > 0 {
			text = cut(text, l.widths[i])
		}
		pad := strings.Repeat(" ", max(0, l.widths[i]-utf8.RuneCountInString(text)))
		if i > 0 {
			b.WriteString("  ")
		}
		if l.right[i] {
			text, pad = pad, text
		}
		b.WriteString(text)
		b.WriteString(pad)
	}
	_, err := fmt.Fprintln(l.w, strings.TrimRight(b.String(), " "))
	return err
}
