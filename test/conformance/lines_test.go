package conformance

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// recordedRows is the number of rows of the recorded traces.
const recordedRows = 421

// TestLines checks that the cases and tests which rules.txt cites are there, that no case
// is left out, and that each row of the traces is a case or in rows.txt.
func TestLines(t *testing.T) {
	cases := make(map[string]bool) // and whether something names it
	for _, c := range allCases() {
		if _, twice := cases[c.id]; twice {
			t.Errorf("two cases %s", c.id)
		}
		cases[c.id] = false
	}
	for _, name := range []string{list, "known.txt", "quorum.txt", "rabbitmq.txt"} {
		for id := range readList(t, name) {
			if _, ok := cases[id]; !ok {
				t.Errorf("%s lists %s, and there is no such case", name, id)
			}
		}
	}
	lines, rows := readBehaviour(t), readList(t, "rows.txt")
	for i := range recordedRows {
		row := fmt.Sprintf("R%d", i+1)
		if _, ok := cases[row]; ok {
			cases[row] = true
		} else if rows[row] == "" {
			t.Errorf("%s is neither a case nor in rows.txt", row)
		}
	}
	maps.Copy(lines, rows)
	for line, names := range lines {
		for name := range strings.FieldsSeq(names) {
			if err := look(name, cases); err != nil {
				t.Errorf("line %s: %v", line, err)
			}
		}
	}
	for id, named := range cases {
		if !named {
			t.Errorf("rules.txt has no line for case %s", id)
		}
	}
}

// item is a rule of docs/behaviour.md, with its number.
var item = regexp.MustCompile(`^- \*\*(\d+\.\d+)\*\* `)

// readBehaviour returns what rules.txt cites for each rule of docs/behaviour.md. Both must have the
// same rules, and the document must have them in order.
func readBehaviour(t *testing.T) map[string]string {
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "behaviour.md"))
	if err != nil {
		t.Fatal(err)
	}
	cited := readList(t, "rules.txt")
	lines, last := make(map[string]string), [2]int{-1, 0}
	for line := range strings.SplitSeq(strings.ReplaceAll(string(text), "\n  ", " "), "\n") {
		if !strings.HasPrefix(line, "- ") {
			continue
		}
		m := item.FindStringSubmatch(line)
		if m == nil || cited[m[1]] == "" {
			t.Errorf("a line of docs/behaviour.md has no number, or none in rules.txt: %s", line)
			continue
		}
		var now [2]int
		_, _ = fmt.Sscanf(m[1], "%d.%d", &now[0], &now[1]) // the expression has seen to it
		if now[0] < last[0] || now[0] == last[0] && now[1] <= last[1] {
			t.Errorf("docs/behaviour.md has line %s behind %d.%d", m[1], last[0], last[1])
		}
		lines[m[1]], last = cited[m[1]], now
	}
	for rule := range cited {
		if lines[rule] == "" {
			t.Errorf("rules.txt has %s, which docs/behaviour.md lacks", rule)
		}
	}
	return lines
}

// look marks the cases that a name stands for.
func look(name string, cases map[string]bool) error {
	if dir, test, ok := strings.Cut(name, ".Test"); ok {
		return lookForTest(dir, "Test"+test)
	}
	if prefix, ok := strings.CutSuffix(name, "*"); ok {
		found := false
		for id := range cases {
			if rest, ok := strings.CutPrefix(id, prefix); ok && (rest == "" || rest[0] < '0' || rest[0] > '9') {
				cases[id], found = true, true
			}
		}
		if !found {
			return fmt.Errorf("no case begins with %s", prefix)
		}
		return nil
	}
	if first, last, ok := strings.Cut(name, "-"); ok {
		a, err1 := strconv.Atoi(strings.TrimPrefix(first, "R"))
		b, err2 := strconv.Atoi(strings.TrimPrefix(last, "R"))
		if err1 != nil || err2 != nil || a > b || b > recordedRows {
			return fmt.Errorf("%s is no range of rows", name)
		}
		return nil // that there is something for each row is checked for all rows
	}
	if _, ok := cases[name]; !ok {
		return fmt.Errorf("there is no case %s", name)
	}
	cases[name] = true
	return nil
}

// lookForTest looks for a test in another package.
func lookForTest(dir, test string) error {
	files, err := filepath.Glob(filepath.Join("..", "..", dir, "*_test.go"))
	if err != nil {
		return err
	}
	is := "\nfunc " + test + "("
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if strings.Contains(string(text), is) {
			return nil
		}
	}
	return fmt.Errorf("package %s has no %s", dir, test)
}
