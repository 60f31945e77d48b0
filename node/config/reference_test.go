package config

import (
	"bytes"
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdoc"
	"github.com/brokerd/brokerd/test/kit/testmanual"
)

// TestReference keeps the written reference and the example file the same as the table of keys.
// After a change of the table:
//
//	go test ./node/config/ -run TestReference -update
func TestReference(t *testing.T) {
	for name, generate := range map[string]func() []byte{
		"docs/reference/configuration.md": reference,
		"deploy/brokerd.yaml":             example,
	} {
		testdoc.File(t, filepath.Join("..", "..", filepath.FromSlash(name)), generate())
	}
}

// TestExampleIsTheDefault loads the example file with every key uncommented.
func TestExampleIsTheDefault(t *testing.T) {
	var file strings.Builder
	for line := range strings.Lines(string(example())) {
		if key, ok := strings.CutPrefix(line, "#"); ok && !strings.HasPrefix(key, " #") && !strings.HasPrefix(key, "# ") {
			line = key
		}
		file.WriteString(line)
	}
	text := strings.ReplaceAll(file.String(), "the host name", hostName())
	c, err := load(t, text, nil)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	if got := Diff(Default(), c); len(got) != 0 {
		t.Errorf("differences from the defaults: %+v", got)
	}
	for i := range keys {
		if got := c.Source(keys[i].Name).Origin; got != FromFile {
			t.Errorf("%s is not in the example", keys[i].Name)
		}
	}
}

func TestTableIsConsistent(t *testing.T) {
	c := Default()
	names, variables, flags := map[string]bool{}, map[string]bool{}, map[string]bool{}
	sections, last := map[string]bool{}, ""
	for i := range keys {
		k := &keys[i]
		if names[k.Name] || variables[k.Env()] || k.Flag != "" && flags[k.Flag] {
			t.Errorf("%s is ambiguous", k.Name)
		}
		names[k.Name], variables[k.Env()], flags[k.Flag] = true, true, true
		if !strings.HasSuffix(k.Help, ".") {
			t.Errorf("help of %s is no sentence: %q", k.Name, k.Help)
		}
		top := sectionOf(k.Name)
		if top != last && top != "" && sections[top] {
			t.Errorf("section %s is not in one piece", top)
		}
		sections[top], last = true, top
		if err := k.parse(c, k.format(c)); err != nil {
			t.Errorf("default of %s is refused: %v", k.Name, err)
		}
	}
}

func sectionOf(key string) string {
	section, _, ok := strings.Cut(key, ".")
	if !ok {
		return ""
	}
	return section
}

func reference() []byte {
	var b bytes.Buffer
	b.WriteString(`# Configuration

Each setting comes from a command-line flag, an environment variable, the configuration file or its
default, in this order of precedence. The file is YAML, and is named by ` + "`--config`" + ` or
` + "`BROKERD_CONFIG`" + `. [deploy/brokerd.yaml](../../deploy/brokerd.yaml) is an example with all defaults.

` + "`brokerd config print`" + ` shows every value and its source. ` + "`brokerd config check`" + ` validates the
settings, and the certificates and definitions that they name, without starting a node. brokerd
refuses to start with an unknown key or variable, or an invalid value. A running node
[checks its own files](../doctor.md#the-next-start).

- Dots in a key stand for nesting in the file: ` + "`log.level`" + ` is ` + "`level`" + ` under ` + "`log`" + `. The environment
  variable is the key in upper case, with the prefix ` + "`BROKERD_`" + ` and ` + "`_`" + ` for dots:
  ` + "`BROKERD_LOG_LEVEL`" + `.
- A *size* is a number of bytes, or has a unit: 2GiB and 2G are binary, 2GB is decimal. A *duration* is
  written as 500ms, 1m30s or 7d. A *list* is a YAML list or a comma-separated string; its flag can
  also be repeated. A *text* has up to 4096 bytes, unless the table says otherwise.
- ` + "`SIGHUP`" + ` reloads the configuration. Keys marked *live* take effect immediately. For other changes,
  brokerd logs that a restart is needed.
- The default user and virtual host are created only at the first start with an empty data
  directory.

This page is generated from the table of keys in ` + "`node/config/keys.go`" + `.
`)
	var sections []string
	rows := map[string]string{}
	for i := range keys {
		k := &keys[i]
		section := cmp.Or(sectionOf(k.Name), "General")
		if parts := strings.Split(k.Name, "."); section == "auth" && len(parts) > 2 {
			section += "." + parts[1]
		}
		if rows[section] == "" {
			sections = append(sections, section)
		}
		deflt := "`" + k.Default + "`"
		switch {
		case k.computed != nil:
			deflt = k.Default
		case k.Default == "":
			deflt = "none"
		}
		meaning := strings.ReplaceAll(k.Help, "](", "](../") // the help links to pages of docs/
		if k.Flag != "" {
			meaning += " Flag `--" + k.Flag + "`."
		}
		if k.shared() {
			meaning += " *Same on all nodes.*"
		}
		if k.Live {
			meaning += " *Live.*"
		}
		rows[section] += fmt.Sprintf("| `%s` | %s | %s | %s |\n", k.Name, deflt, allowedValues(k.kind), meaning)
	}
	var links []string
	for _, section := range sections {
		links = append(links, fmt.Sprintf("[%s](#%s)", section, testmanual.Anchor(section)))
	}
	fmt.Fprintf(&b, "\nSections: %s.\n", strings.Join(links, ",\n"))
	b.WriteString("\n## Settings that must agree\n\n" +
		"Give these the same value on all nodes. `brokerctl doctor settings` reports a difference. A node\n" +
		"with another value still starts, so that you can change one node at a time.\n\n")
	for _, name := range sharedKeys {
		fmt.Fprintf(&b, "- `%s`\n", findKey(name).Name)
	}
	for _, section := range sections {
		fmt.Fprintf(&b, "\n## %s\n\n| key | default | allowed | meaning |\n| --- | --- | --- | --- |\n%s", section, rows[section])
	}
	return b.Bytes()
}

// allowedValues names a kind's type only where its range does not, and leaves the usual length of
// a text to the page's head.
func allowedValues(k kind) string {
	switch k.typ {
	case "number", "size", "duration":
		return "*" + k.typ + ":* " + k.allowed
	}
	return strings.NewReplacer("text of 0 to 4096 bytes", "text", "text of 1 to 4096 bytes", "text, not empty",
		"text of 0 to", "text of up to").Replace(k.allowed)
}

func example() []byte {
	var b bytes.Buffer
	b.WriteString("## Example configuration of brokerd: every key with its default. To change one, remove the # before it.\n" +
		"## docs/reference/configuration.md says which values are allowed.\n")
	var sections layout
	last := ""
	for i := range keys {
		k := &keys[i]
		if top := sectionOf(k.Name); top != last {
			b.WriteString("\n")
			last = top
		}
		var heads bytes.Buffer
		indent, leaf := sections.enter(&heads, k.Name)
		b.Write(heads.Bytes()) // a section with nothing in it is fine, so only the keys are commented out
		v := value{items: []string{k.Default}, quoted: true}
		if k.typ == "number" || k.typ == "flag" {
			v.quoted = false
		}
		if k.typ == "list" {
			v.list, v.items = true, nil
			if k.Default != "" {
				v.items = strings.Split(k.Default, ",")
			}
		}
		fmt.Fprintf(&b, "## %s\n", strings.ReplaceAll(k.Help, "`", ""))
		fmt.Fprintf(&b, "#%s%s: %s\n", indent, leaf, yamlText(v))
	}
	return b.Bytes()
}
