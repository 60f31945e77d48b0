package definitions

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/brokerd/brokerd/internal/textfile"
)

// The YAML library builds the whole tree of a document, at some 170 bytes for each name and value.
// These bounds keep that below 100 MB. JSON is read one item at a time, and may be far larger.
const (
	maxYAMLFile  = 4 << 20 // bytes of one file
	maxYAMLNodes = 500_000 // of one file; see mostNodes
	// maxYAML bounds all YAML files of one change in bytes, as they are and with aliases expanded.
	maxYAML = 32 << 20
)

// expansion returns the bytes to which aliases may expand YAML files of some size.
func expansion(size int) int { return min(1<<20+64*size, maxYAML) }

// WorkingMemory returns an upper estimate of the bytes that parsing takes for the YAML among files.
// It is 0 for files that are refused at once.
func WorkingMemory(files []File) int64 {
	const bytesPerNode, copies = 200, 4
	inYAML, size, err := reading{isYAML: File.IsYAML}.checkSizes(files)
	if err != nil || size == 0 {
		return 0
	}
	nodes := 0
	for i, f := range files {
		if inYAML[i] {
			nodes = max(nodes, min(mostNodes(textfile.UTF8(f.Data)), maxYAMLNodes))
		}
	}
	if slices.ContainsFunc(files, func(f File) bool { return bytes.IndexByte(f.Data, '&') >= 0 }) { // an anchor
		size = expansion(size)
	}
	return int64(bytesPerNode*nodes + copies*size)
}

const splitAdvice = "split it into the files of a directory, or write it as JSON"

// readYAML passes each document of a file that is not empty to each. The source's places are not
// bytes but characters, which is what the library counts.
func readYAML(f File, each func(*source, *yaml.Node) error) error {
	// Files that were joined into one may each have had a byte order mark.
	data := bytes.ReplaceAll(f.Data, []byte("\n\ufeff"), []byte("\n"))
	src := &source{name: f.Name}
	if err := src.indexYAML(data); err != nil {
		return err
	}
	tidyYAML(data)
	if mostNodes(data) > maxYAMLNodes {
		return &Problem{Position: Position{File: f.Name}, Text: fmt.Sprintf("too many names and values, want at most %d in a YAML file; %s", maxYAMLNodes, splitAdvice)}
	}
	in := bytes.NewReader(data)
	decoder := yaml.NewDecoder(in)
	for {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return syntaxProblem(f.Name, data, len(data)-in.Len(), err)
		}
		if root := document.Content[0]; !isEmpty(root) {
			if err := each(src, root); err != nil {
				return err
			}
		}
	}
}

// tidyYAML changes in place what is valid YAML and the library refuses: the directive of version
// 1.2, and tabs in a line that is blank or has only a comment. Within a block of text such a line is
// content, so this stops where one may begin.
func tidyYAML(data []byte) {
	for line := range bytes.Lines(data) {
		content := bytes.TrimLeft(line, " \t\r\n")
		switch {
		case bytes.HasPrefix(line, []byte("%YAML 1.2")):
			copy(line, "%YAML 1.1")
		case len(content) == 0 || content[0] == '#':
			for i := range len(line) - len(content) {
				if line[i] == '\t' {
					line[i] = ' '
				}
			}
		case bytes.ContainsAny(content, "|>") && blockStart.Match(content):
			return
		}
	}
}

var blockStart = regexp.MustCompile(`(^|\s)[|>][-+0-9]*(\s|$)`)

// isEmpty reports whether nothing at all stands in the place of a value.
func isEmpty(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Style == 0 && n.Value == "" }

// indexYAML notes where lines begin. It refuses the characters that the library would refuse without
// a position, or would read otherwise than an editor shows them.
func (s *source) indexYAML(data []byte) error {
	s.lines = make([]int32, 1, bytes.Count(data, []byte("\n"))+2)
	at, indenting := 0, true
	for i := 0; i < len(data); at++ {
		r, n := utf8.DecodeRune(data[i:])
		afterIndicator := i > 0 && (data[i-1] == ':' || (indenting && data[i-1] == '-'))
		i += n
		why := ""
		switch {
		case r == '\n', r == '\r' && !bytes.HasPrefix(data[i:], []byte("\n")):
			s.lines = append(s.lines, int32(at+1))
			indenting = true
			continue
		case r == '\t', r == '\r', r == ' ':
		case r == utf8.RuneError && n == 1:
			why = fmt.Sprintf("the byte 0x%02x is not UTF-8; save the file as UTF-8", data[i-1])
		case unicode.IsControl(r), r == '\u2028', r == '\u2029', r == '\ufeff':
			why = fmt.Sprintf(`the invisible character %U; remove it, or write it as \u%04x within double quotes`, r, r)
		case unicode.IsSpace(r) && (indenting || afterIndicator):
			why = fmt.Sprintf("the character %U looks like a space, but YAML takes it for text; replace it with a space", r)
		}
		if why != "" {
			return &Problem{Position: place{s, at}.position(), Text: why}
		}
		indenting = indenting && (r == ' ' || r == '-')
	}
	s.lines = append(s.lines, int32(at+1)) // so that the last line has an end
	return nil
}

// offset returns the place of a node.
func (s *source) offset(n *yaml.Node) int {
	return int(s.lines[min(n.Line, len(s.lines))-1]) + n.Column - 1
}

// mostNodes returns an upper bound for the nodes and comments that the library makes of data. Each
// needs one of a few signs. For a usual file the bound is close.
func mostNodes(data []byte) (n int) {
	for i, c := range data {
		switch c {
		case ':', '?', ',', '{', '#':
			n += 2
		case '[':
			n++
		case '-':
			if i+1 == len(data) || data[i+1] <= ' ' {
				n++
			}
		}
	}
	return n
}

var libraryError = regexp.MustCompile(`(?s)^yaml: (?:line (\d+): )?(.*)$`)

// syntaxProblem converts an error of the library, which has read data up to end. The library names
// no line, or that on which the enclosing list or object begins. So this searches for the first
// line with which the file fails in the same way.
func syntaxProblem(file string, data []byte, end int, err error) *Problem {
	parts := libraryError.FindStringSubmatch(err.Error())
	if parts == nil {
		return &Problem{Position: Position{File: file}, Text: err.Error()}
	}
	named, _ := strconv.Atoi(parts[1]) // 0 if there is none
	starts := []int{0}
	for i, c := range data {
		if c == '\n' || (c == '\r' && !bytes.HasPrefix(data[i+1:], []byte("\n"))) || i+1 == len(data) {
			starts = append(starts, i+1)
			if i+1 >= end {
				break
			}
		}
	}
	// The library reads only a little ahead, and each try parses nearly the whole file.
	const mostLines = 256
	last := len(starts) - 1
	first := min(max(1, named, last-mostLines), last)
	failsAlike := func(line int) bool { return fmt.Sprint(syntaxError(data[:starts[line]])) == err.Error() }
	line := first + sort.Search(last-first, func(i int) bool { return failsAlike(first + i) })
	if line == first && named > 0 {
		line = min(named, last) // such as a quote that was opened long before
	}
	content := string(data[starts[line-1]:starts[line]])
	column := 1 + len(content) - len(strings.TrimLeft(content, " "))
	return &Problem{Position: Position{File: file, Line: line, Column: column}, Text: "not YAML: " + explainSyntax(parts[2], content)}
}

func syntaxError(data []byte) error {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for {
		if err := decoder.Decode(new(yaml.Node)); err != nil {
			return err
		}
	}
}

// explainSyntax adds the likely cause to the library's words about a line. It quotes nothing of the
// line, which may have a password.
func explainSyntax(problem, line string) string {
	has := func(parts ...string) bool {
		for _, part := range parts {
			if strings.Contains(problem, part) {
				return true
			}
		}
		return false
	}
	indentation := line[:len(line)-len(strings.TrimLeft(line, " \t-"))]
	switch {
	case strings.Contains(indentation, "\t"), has("tab character"):
		return "a tab in the indentation; indent with spaces"
	case strings.HasPrefix(line, "```"):
		return "a code fence of Markdown; remove this line"
	case has("unknown anchor"):
		return "an alias without an anchor before it in this file; put quotes around text that begins with *"
	case has("alphabetic or numeric"):
		return "not the name of an alias or an anchor; put quotes around text that begins with * or &"
	case has("escape", "hexdecimal"):
		return problem + "; put single quotes around text with a backslash"
	case has("cannot start any token"):
		return problem + "; put quotes around text that begins with @, % or `"
	case has("mapping values are not allowed"):
		return problem + "; check the indentation, and put quotes around text with a colon"
	case has("end of stream", "document indicator"):
		return "a quote that is not closed"
	case has("expected key", "'-' indicator", "expected ':'", "document start"):
		return problem + "; check the indentation, the quotes, and the space after each colon"
	}
	return problem
}
