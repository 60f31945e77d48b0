package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// marks qualify a figure.
var marks = []struct {
	sign, meaning string
	applies       func(*result) bool
}{
	{
		"°", "Most writes were skipped: consumers had acknowledged the messages first.",
		func(r *result) bool { return !r.weaker && r.written < r.body/2 },
	},
	{
		"†", "The JVM was still cold: its compilers took over a tenth of a core. It would do better in time.",
		func(r *result) bool { return r.compilers > 10 },
	},
	{
		"‡", "The generator took 90% of a core or more, and may have limited the rate.",
		func(r *result) bool { return r.generator >= 90 },
	},
}

// sheet is Markdown text. It remembers the marks on its figures, for the legend.
type sheet struct {
	strings.Builder
	signs []string
}

func (s *sheet) line(format string, args ...any) { fmt.Fprintf(s, format+"\n", args...) }
func (s *sheet) cells(cells ...string)           { s.line("| %s |", strings.Join(cells, " | ")) }

func (s *sheet) heading(cells ...string) {
	s.line("")
	s.cells(cells...)
	s.cells(slices.Repeat([]string{"---"}, len(cells))...)
}

// rate returns the rate of a result, which may be nil, with its marks.
func (s *sheet) rate(r *result) string {
	switch {
	case r == nil:
		return "-"
	case r.failure != "":
		return "none"
	}
	text := rounded(r.rate)
	for _, m := range marks {
		if m.applies(r) {
			text += m.sign
			s.signs = append(s.signs, m.sign)
		}
	}
	return text
}

func (s *sheet) rateAndCPU(r *result) string {
	if r == nil || r.failure != "" {
		return s.rate(r)
	}
	return fmt.Sprintf("%s (%s)", s.rate(r), rounded(r.cpu))
}

func (s *sheet) legend() {
	for _, m := range marks {
		if slices.Contains(s.signs, m.sign) {
			s.line("- %s %s", m.sign, m.meaning)
		}
	}
}

// rounded returns two significant digits, with commas.
func rounded(n float64) string {
	if n < 9.95 {
		return fmt.Sprintf("%#.2g", n)
	}
	n, _ = strconv.ParseFloat(fmt.Sprintf("%.2g", n), 64) // a number that was just printed
	text := fmt.Sprintf("%.0f", n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
