package rabbit

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/node/config"
)

// Translation is what RabbitMQ's configuration means here.
type Translation struct {
	Presets config.Presets
	Notes   []Note

	pluginsRead *config.Plugins
}

// Note names a setting, plugin or file that does not act as in RabbitMQ.
type Note struct {
	Name, Text string
	Source     config.Source
	Severe     bool // clients cannot connect, or a limit does not hold
	Unknown    bool // brokerd has no verdict on the key
}

// String returns one line.
func (n Note) String() string {
	return (&config.Error{Source: n.Source, Key: n.Name, Text: n.Text}).Error()
}

// WriteYAML writes a configuration file for brokerd, with the notes as comments.
func (t *Translation) WriteYAML(w io.Writer) error {
	cfg, err := t.Presets.Config()
	if err != nil {
		return err
	}
	for _, n := range t.Notes {
		if _, err := fmt.Fprintf(w, "# %+q: %s\n", n.Name, n.Text); err != nil {
			return err
		}
	}
	return cfg.WriteKeys(w, t.Presets)
}

// entry is a setting, named as in rabbitmq.conf.
type entry struct {
	key, value string
	source     config.Source
	erlang     bool // from an Erlang term
	taken      bool
}

// translator collects entries and translates them. It goes on after a problem, to report them all.
type translator struct {
	Translation
	omissions
	host     Host
	env      map[string]*entry // variables that are not empty
	entries  map[string]*entry
	files    int // read so far
	problems config.Errors
	decoder  *decoder // nil without config_entry_decoder

	enabled        []string // plugins
	shovels        []config.Shovel
	shovelDefaults term
	filesOnly      bool // see Convert
	secure         bool // a plugin has a TLS listener
}

func newTranslator(h Host) *translator {
	t := &translator{host: h, env: map[string]*entry{}, entries: map[string]*entry{}}
	t.Presets = config.Presets{}
	for _, pair := range h.Environ {
		if name, value, _ := strings.Cut(pair, "="); value != "" {
			t.env[name] = &entry{key: name, value: value, source: config.Source{Origin: config.FromEnvironment, Name: name}}
		}
	}
	return t
}

// Read translates all that RabbitMQ's official image would read on h. The error is a config.Errors.
func Read(h Host) (*Translation, error) { return readWithout(h, omissions{}) }

func readWithout(h Host, o omissions) (*Translation, error) {
	t := newTranslator(h)
	t.omissions = o
	t.readEnvFile()
	t.readFiles()
	t.decryptEntries()
	t.readVariables()
	names, from := t.enabledPlugins()
	t.enabled, t.pluginsRead = names, t.pluginList(names, from)
	t.respellWebTLS()
	t.leaveOut()
	t.translate()
	t.plugins(names, from)
	t.node()
	t.leftVariables()
	return t.finish()
}

// Convert translates files alone, in order. h serves for $(VARIABLE) in them.
func Convert(h Host, files ...string) (*Translation, error) {
	t := newTranslator(h)
	t.filesOnly = true
	for _, path := range files {
		t.readConfig(path)
	}
	t.decryptEntries()
	t.respellWebTLS()
	t.translate()
	port := t.distPort(defaultDistPort)
	t.needless("set cluster.listen", distInterface)
	t.discover("", port)
	if hosts, e := t.peers(); len(hosts) > 1 {
		t.formCluster(hosts, port, e)
		t.note(e, "also set cluster.listen to port "+port+", and cluster.secret in place of the cookie")
	}
	return t.finish()
}

func (t *translator) finish() (*Translation, error) {
	t.leftEntries()
	if len(t.problems) > 0 {
		return nil, t.problems
	}
	return &t.Translation, nil
}

// take returns the entry of the first of the keys that is set, or nil. All count as translated.
func (t *translator) take(keys ...string) (first *entry) {
	for _, key := range slices.Backward(keys) {
		if e := t.entries[key]; e != nil {
			e.taken, first = true, e
		}
	}
	return first
}

// takeBelow takes the entries whose keys continue section, sorted by key.
func (t *translator) takeBelow(section string) (list []*entry) {
	prefix := section + "."
	for key, e := range t.entries {
		if strings.HasPrefix(key, prefix) {
			e.taken, list = true, append(list, e)
		}
	}
	slices.SortFunc(list, byKey)
	return list
}

func byKey(a, b *entry) int { return strings.Compare(a.key, b.key) }

func sorted(m map[string]*entry) []*entry {
	return slices.SortedFunc(maps.Values(m), byKey)
}

// or returns the value of e, or otherwise if e is nil.
func (e *entry) or(otherwise string) string {
	if e == nil {
		return otherwise
	}
	return e.value
}

// set gives a key of brokerd a value. from is nil for a default of RabbitMQ.
func (t *translator) set(key string, value any, from *entry) {
	p := config.Preset{Value: value}
	if from != nil {
		p.Source = from.source
	}
	t.Presets[key] = p
}

func (t *translator) note(e *entry, text string) {
	t.Notes = append(t.Notes, Note{Name: e.key, Text: text, Source: e.source})
}

func (t *translator) fail(e *entry, format string, args ...any) {
	t.problems = append(t.problems, &config.Error{Source: e.source, Key: e.key, Text: fmt.Sprintf(format, args...)})
}

// at returns an entry without a key for a line of a file, or for the whole file if line is 0.
func at(path string, line int) *entry {
	if line > 0 {
		path = fmt.Sprintf("%s:%d", path, line)
	}
	return &entry{source: config.Source{Origin: config.FromFile, Name: path}}
}

// with returns another entry from the same source.
func (e *entry) with(key, value string) *entry {
	return &entry{key: key, value: value, source: e.source, erlang: e.erlang}
}

func (t *translator) add(e *entry) { t.entries[e.key] = e }
