package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Item prints one object. Table prints a line for each member, and nested lists below.
func Item(w io.Writer, format Format, o Object) error {
	switch format {
	case JSON:
		b, err := encode(o)
		if err != nil {
			return err
		}
		var indented bytes.Buffer
		if err := json.Indent(&indented, b, "", "  "); err != nil {
			return err
		}
		indented.WriteByte('\n')
		_, err = w.Write(indented.Bytes())
		return err
	case YAML:
		return writeYAML(w, o)
	case CSV, TSV:
		return writeObjects(w, format, []Object{o})
	}
	return lines(w, o)
}

func lines(w io.Writer, o Object) error {
	width := 0
	for _, m := range o {
		if _, nested := m.Value.([]Object); !nested {
			width = max(width, utf8.RuneCountInString(m.Name))
		}
	}
	for _, m := range o {
		if _, nested := m.Value.([]Object); nested {
			continue
		}
		line := m.Name + ":" + strings.Repeat(" ", width-utf8.RuneCountInString(m.Name)+1) + lineText(m.Value)
		if _, err := fmt.Fprintln(w, strings.TrimRight(line, " ")); err != nil {
			return err
		}
	}
	for _, m := range o {
		list, _ := m.Value.([]Object)
		if err := section(w, m.Name, list); err != nil {
			return err
		}
	}
	return nil
}

// lineText is Text, but writes an object of counts in words instead of JSON.
func lineText(v any) string {
	o, _ := v.(Object)
	var counts []string
	for _, m := range o {
		if n, ok := m.Value.(uint64); ok {
			counts = append(counts, fmt.Sprintf("%s %d", Clean(strings.ReplaceAll(m.Name, "_", " ")), n))
		}
	}
	if len(o) == 0 || len(counts) < len(o) {
		return Text(v)
	}
	return strings.Join(counts, ", ")
}

func section(w io.Writer, name string, list []Object) error {
	if len(list) == 0 {
		return nil
	}
	if _, err := fmt.Fprintf(w, "\n%s:\n", name); err != nil {
		return err
	}
	return writeObjects(w, Table, list)
}

// writeObjects prints a list whose columns are the members of its first object.
func writeObjects(w io.Writer, format Format, list []Object) error {
	names := make([]string, len(list[0]))
	for i, m := range list[0] {
		names[i] = m.Name
	}
	l := NewList(w, format, names, true)
	for _, o := range list {
		values := make([]any, len(names))
		for i := range min(len(names), len(o)) {
			values[i] = o[i].Value
		}
		if err := l.Row(values); err != nil {
			return err
		}
	}
	return l.Close()
}
