package rabbit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/internal/folder"
	"github.com/brokerd/brokerd/internal/textfile"
)

// maxFiles ends a cycle of includes.
const maxFiles = 1000

// readFiles reads the configuration files in RabbitMQ's order.
func (t *translator) readFiles() {
	// The image has its defaults in a file, so that a mount over conf.d hides them as it does in
	// the official image. They come first, so that rabbitmq.conf can confine guest.
	defaults := t.variable(defaultsVariable).or("")
	if defaults == "" {
		t.add(&entry{key: "loopback_users.guest", value: "false"})
	} else if t.present(defaults) {
		t.readConfig(defaults)
	}
	t.readNamed("RABBITMQ_CONFIG_FILE", "rabbitmq")
	more := t.variable("RABBITMQ_CONFIG_FILES").or(t.etc("conf.d"))
	if info, err := os.Stat(more); err == nil && info.IsDir() {
		more = filepath.Join(more, "*.conf")
	}
	for _, path := range t.match(more) {
		if path != defaults && t.present(path) {
			t.readConfig(path)
		}
	}
	t.readNamed("RABBITMQ_ADVANCED_CONFIG_FILE", "advanced.config")
}

func (t *translator) etc(name string) string {
	return filepath.Join(t.host.Root, "/etc/rabbitmq", name)
}

// readNamed reads the file that a variable names, with or without its extension.
func (t *translator) readNamed(variable, otherwise string) {
	named, before := t.variable(variable), t.files
	for _, extension := range []string{"", ".conf", ".config"} {
		if path := named.or(t.etc(otherwise)) + extension; t.present(path) {
			t.readConfig(path)
		}
	}
	if named != nil && t.files == before {
		t.note(named, "names no file")
	}
}

// present reports whether there is a file to read. One that is out of reach counts, so that reading
// it fails: it may guard something.
func (t *translator) present(path string) bool {
	info, err := os.Stat(path)
	if err == nil && info.IsDir() {
		t.note(at(path, 0).with(filepath.Base(path), ""), "is a directory and is not read: the source of a mount is probably missing")
		return false
	}
	return !errors.Is(err, fs.ErrNotExist)
}

// match returns the files for a path whose last element may be a pattern.
func (t *translator) match(pattern string) []string {
	paths, err := folder.Match(filepath.Dir(pattern), filepath.Base(pattern))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.fail(at(pattern, 0), "%v", err)
	}
	return paths
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "", "\x1a", "")

// text returns a file as UTF-8 with plain line ends, or "" after a problem.
func (t *translator) text(path string) string {
	if t.files++; t.files > maxFiles {
		if len(t.problems) == 0 {
			t.fail(at(path, 0), "more than %d files are read: does one include itself?", maxFiles)
		}
		return ""
	}
	data, err := textfile.Read(path)
	if err != nil {
		t.fail(at(path, 0), "%v", errors.Unwrap(err))
	}
	return lineEnds.Replace(string(data))
}

var (
	erlangStart = regexp.MustCompile(`^\s*[%\[]`)
	confSetting = regexp.MustCompile(`^((?:[\w.@-]|\\\.)+)[\s\p{Zs}]*=[\s\p{Zs}]*(?:'([^']*)'[\s\p{Zs}]*|([^#]*))(?:#.*)?$`)
	confLong    = regexp.MustCompile(`^\s*([\w.]+)\s*=\s*'''\s*$`) // begins a value of several lines
	confInclude = regexp.MustCompile(`^include\s+([^#]+)`)
	confEnv     = regexp.MustCompile(`\$\(\s*\w+\s*\)`)
)

// readConfig reads a file in either of RabbitMQ's formats.
func (t *translator) readConfig(path string) { t.parseConfig(path, t.text(path)) }

func (t *translator) parseConfig(path, text string) {
	if erlangStart.MatchString(text) {
		t.parseErlang(path, text)
		return
	}
	for i, lines := 0, strings.Split(text, "\n"); i < len(lines); i++ {
		line := lines[i]
		if m := confLong.FindStringSubmatch(line); m != nil {
			if n := slices.IndexFunc(lines[i:], func(l string) bool { return strings.TrimSpace(l) == "'''" }); n > 0 {
				t.addSetting(at(path, i+1).with(m[1], strings.TrimSpace(strings.Join(lines[i+1:i+n], "\n"))))
				i += n
				continue
			}
		}
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if m := confSetting.FindStringSubmatch(line); m != nil {
			t.addSetting(at(path, i+1).with(strings.ReplaceAll(m[1], `\.`, "."), m[2]+strings.TrimSpace(m[3])))
		} else if m := confInclude.FindStringSubmatch(line); m != nil {
			t.include(filepath.Dir(path), strings.TrimSpace(m[1]))
		} else {
			t.fail(at(path, i+1), "not a setting: write key = value, or begin a comment with #")
		}
	}
}

func (t *translator) addSetting(e *entry) {
	if !utf8.ValidString(e.value) {
		t.fail(e, "the value is not UTF-8: save the file as UTF-8")
	}
	e.value = confEnv.ReplaceAllStringFunc(e.value, func(reference string) string {
		v := t.variable(strings.Trim(reference, "$() \t"))
		if v == nil {
			t.fail(e, "the variable %s is not set", reference)
		}
		return v.or("")
	})
	t.add(e)
}

func (t *translator) include(dir, pattern string) {
	if !filepath.IsAbs(pattern) {
		pattern = filepath.Join(dir, pattern)
	}
	if !strings.Contains(filepath.Base(pattern), "*") {
		t.readConfig(pattern)
		return
	}
	for _, path := range t.match(pattern) {
		t.readConfig(path)
	}
}
