package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/redact"
)

// Position is a place in a file. Lines and characters count from 1; 0 means unknown.
type Position struct {
	File         string `json:"file,omitempty"`
	Line, Column int
}

// String returns file:line:column, or only the file.
func (p Position) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Column)
}

type source struct {
	name string
	data []byte // of JSON, whose places are bytes
	// lines has the place at which each line of YAML begins. Its places are characters.
	lines []int32

	index sync.Once
	marks []mark // one for every markEvery bytes; built on first use
}

// mark is the line and column of a byte offset, both counted from 1.
type mark struct{ line, column int }

// markEvery bounds what is read for one position. Exports are often one line of many megabytes.
const markEvery = 4 << 10

// pass advances m over data. A character counts at its first byte.
func (m mark) pass(data []byte) mark {
	for _, c := range data {
		switch {
		case c == '\n':
			m = mark{m.line + 1, 1}
		case utf8.RuneStart(c):
			m.column++
		}
	}
	return m
}

func (s *source) makeMarks() {
	m := mark{1, 1}
	s.marks = append(s.marks, m)
	for chunk := range slices.Chunk(s.data, markEvery) {
		m = m.pass(chunk)
		s.marks = append(s.marks, m)
	}
}

// place is a byte or a character of a source. The zero place is nowhere.
type place struct {
	src *source
	at  int
}

func (p place) position() Position {
	if p.src == nil {
		return Position{}
	}
	s := p.src
	if s.lines != nil {
		line, _ := slices.BinarySearch(s.lines, int32(p.at+1))
		return Position{File: s.name, Line: line, Column: p.at - int(s.lines[line-1]) + 1}
	}
	s.index.Do(s.makeMarks)
	at := min(p.at, len(s.data))
	n := at / markEvery
	m := s.marks[n].pass(s.data[n*markEvery : at])
	return Position{File: s.name, Line: m.line, Column: m.column}
}

// Problem is an error or a warning about definitions.
type Problem struct {
	Position
	Field string // path, such as queues[3].durable; empty for the file as a whole
	Value string // from the file, shortened; may be empty
	Text  string // what is wrong and what is allowed
}

// Error returns one line: position, field, value, and what is wrong with it.
func (p *Problem) Error() string {
	field := cmp.Or(p.Field, p.Value)
	if p.Field != "" && p.Value != "" {
		field += " = " + p.Value
	}
	parts := slices.DeleteFunc([]string{p.Position.String(), field}, func(s string) bool { return s == "" })
	return strings.Join(append(parts, p.Text), ": ")
}

// Errors is a non-empty list of problems. It implies that nothing was changed.
type Errors []*Problem

// Error returns one line per problem.
func (e Errors) Error() string {
	lines := make([]string, len(e))
	for i, p := range e {
		lines[i] = p.Error()
	}
	return strings.Join(lines, "\n")
}

// Unwrap returns the problems for errors.As.
func (e Errors) Unwrap() []error {
	list := make([]error, len(e))
	for i, p := range e {
		list[i] = p
	}
	return list
}

// maxProblems bounds a file's problems and warnings. Further ones are most likely repeats.
const maxProblems = 50

// maxSkipped is higher, because operators work through all skipped definitions.
const maxSkipped = 10_000

// problems collects problems up to a bound.
type problems struct {
	most int // 0 stands for maxProblems
	list []*Problem
	more int
}

func (p *problems) full() bool { return len(p.list) == cmp.Or(p.most, maxProblems) }

func (p *problems) add(list ...*Problem) {
	n := min(len(list), cmp.Or(p.most, maxProblems)-len(p.list))
	p.list = append(p.list, list[:n]...)
	p.more += len(list) - n
}

// all returns the problems, and one that counts those beyond the bound.
func (p *problems) all() []*Problem {
	if p.more == 0 {
		return p.list
	}
	return append(slices.Clip(p.list), &Problem{Position: Position{File: p.list[0].File}, Text: fmt.Sprintf("and %d more like these", p.more)})
}

func (p *problems) err() error {
	if len(p.list) == 0 {
		return nil
	}
	return Errors(p.all())
}

// quote quotes text from a file, shortened and without passwords.
func quote(s string) string {
	const most = 80
	if strings.Contains(s, ":") { // names are quoted often, and few of them are URIs
		s = redact.Passwords(s[:min(len(s), 100*most)])
	}
	if len(s) > most {
		cut := most
		for cut > most-utf8.UTFMax && !utf8.RuneStart(s[cut]) {
			cut--
		}
		return strconv.Quote(s[:cut]) + "..."
	}
	return strconv.Quote(s)
}

// refusal converts a validation error of package cluster to a Problem.
func refusal(at place, field string, err error) *Problem {
	p := &Problem{Position: at.position(), Field: field, Text: err.Error()}
	var argument *cluster.ArgumentError
	var amqp *wire.Error
	var name *meta.NameError
	switch {
	case errors.As(err, &argument):
		p.Field += "." + argument.Field
		p.Value = argument.Value
		p.Text = "want " + argument.Want + meantKeys(argument.Value)
	case errors.As(err, &amqp):
		p.Text = amqp.Text
	case errors.As(err, &name):
		p.Text = name.Error()
	}
	return p
}
