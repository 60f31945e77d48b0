package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"
)

// configFlag and its variable name the configuration file.
const (
	configFlag = "config"
	configEnv  = envPrefix + "CONFIG"
)

// AddFlags defines --config and the flags of the keys that have one.
func AddFlags(fs *pflag.FlagSet) {
	fs.String(configFlag, "", "configuration file (YAML)")
	for i := range keys {
		k := &keys[i]
		if k.Flag == "" {
			continue
		}
		// The flag's own default stays empty: a flag that was not given must not count as set.
		help := fmt.Sprintf("%s (%s; default %s)", summary(k.Help), k.Name, cmp.Or(k.Default, "none"))
		if k.typ == "list" {
			fs.StringSlice(k.Flag, nil, help)
		} else {
			fs.String(k.Flag, "", help)
		}
	}
}

// summary returns the first sentence without its full stop.
func summary(help string) string {
	first, _, _ := strings.Cut(help, ". ")
	return strings.ReplaceAll(strings.TrimSuffix(first, "."), "`", "'")
}

// Default returns the configuration without a file, environment or flags.
func Default() *Config {
	c, err := Presets(nil).Config()
	if err != nil {
		panic(err) // the table of keys contradicts itself, or the machine's memory is not known
	}
	return c
}

// Load merges the flags of fs (see AddFlags; may be nil), the environment, the file named by
// --config or BROKERD_CONFIG, and the defaults, in that precedence. The error is an Errors.
func Load(fs *pflag.FlagSet) (*Config, error) { return Presets(nil).Load(fs) }

// Load is [Load] with p in place of the defaults.
func (p Presets) Load(fs *pflag.FlagSet) (*Config, error) {
	v := newViper()
	problems := readFile(v, fs)
	problems = append(problems, unknownVariables(os.Environ())...)
	for i := range keys {
		k := &keys[i]
		if err := v.BindEnv(k.Name, k.Env()); err != nil {
			return nil, err // only without arguments
		}
		if fs == nil || k.Flag == "" {
			continue
		}
		if flag := fs.Lookup(k.Flag); flag != nil {
			if err := v.BindPFlag(k.Name, flag); err != nil {
				return nil, err // only for a nil flag
			}
		}
	}
	c, err := build(v, p, func(k *Key) Source { return sourceOf(v, fs, k) })
	if wrong, ok := errors.AsType[Errors](err); ok {
		problems = append(problems, wrong...)
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return c, nil
}

func newViper() *viper.Viper {
	v := viper.New()
	v.SetConfigType("yaml")
	// An empty variable means the empty list for some keys, and is a mistake for most.
	v.AllowEmptyEnv(true)
	return v
}

// configFile returns the path of the file and whether one was asked for.
func configFile(fs *pflag.FlagSet) (path string, from Source, ok bool) {
	if fs != nil && fs.Changed(configFlag) {
		return fs.Lookup(configFlag).Value.String(), Source{FromFlag, "--" + configFlag}, true
	}
	if path, ok = os.LookupEnv(configEnv); ok {
		return path, Source{FromEnvironment, configEnv}, true
	}
	return "", Source{}, false
}

// FromPipe reports whether the configuration comes from something that can be read only once.
func FromPipe(fs *pflag.FlagSet) bool {
	path, _, _ := configFile(fs)
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular()
}

// readFile reads the file into the empty v, and reports syntax errors and unknown keys.
func readFile(v *viper.Viper, fs *pflag.FlagSet) Errors {
	path, from, ok := configFile(fs)
	if !ok {
		return nil
	}
	if path == "" {
		return Errors{{Source: from, Text: "empty, name a file"}}
	}
	source := Source{FromFile, path}
	v.SetConfigFile(path)
	err := v.ReadInConfig()
	if data, unread := os.ReadFile(path); unread == nil {
		known := foreign(data)
		if known == "" && err != nil {
			known = untypable(data)
		}
		if known != "" {
			return Errors{{Source: source, Text: known}}
		}
	}
	if err != nil {
		return Errors{{Source: source, Text: fileProblem(err)}}
	}
	var problems Errors
	names := v.AllKeys()
	slices.Sort(names)
	for _, name := range names {
		switch {
		case findKey(name) != nil:
			if v.Get(name) == nil {
				problems = append(problems, &Error{Source: source, Key: name, Text: "no value"})
			}
		case v.Get(name) == nil && len(section(name)) > 0: // a section with nothing in it
		default:
			problems = append(problems, unknownKey(name, source))
		}
	}
	return problems
}

// fileProblem returns err in one line, without the path, which the caller shows.
func fileProblem(err error) string {
	var parse viper.ConfigParseError
	var path *os.PathError
	switch {
	case errors.As(err, &parse) && parse.Unwrap() != nil:
		err = parse.Unwrap()
	case errors.As(err, &path):
		err = path.Err
	}
	return strings.Join(strings.Fields(err.Error()), " ")
}

// unknownVariables checks the names of all BROKERD_* variables.
func unknownVariables(environ []string) Errors {
	var names []string
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, envPrefix) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	var problems Errors
	for _, name := range names {
		known := name == configEnv || slices.ContainsFunc(keys, func(k Key) bool { return k.Env() == name })
		if !known && !serviceVariable(name, names) {
			problems = append(problems, unknownKey(name, Source{FromEnvironment, name}))
		}
	}
	return problems
}

// serviceVariable reports whether Kubernetes has set name, such as BROKERD_SERVICE_HOST, for a
// service whose name begins with brokerd. The user cannot avoid these variables.
func serviceVariable(name string, all []string) bool {
	for _, other := range all {
		service, ok := strings.CutSuffix(other, "_SERVICE_HOST")
		if !ok {
			continue
		}
		rest, ok := strings.CutPrefix(name, service)
		if ok && (rest == "_SERVICE_HOST" || rest == "_PORT" || strings.HasPrefix(rest, "_PORT_") ||
			rest == "_SERVICE_PORT" || strings.HasPrefix(rest, "_SERVICE_PORT_")) {
			return true
		}
	}
	return false
}

func sourceOf(v *viper.Viper, fs *pflag.FlagSet, k *Key) Source {
	if fs != nil && fs.Changed(k.Flag) {
		return Source{FromFlag, "--" + k.Flag}
	}
	if _, ok := os.LookupEnv(k.Env()); ok {
		return Source{FromEnvironment, k.Env()}
	}
	if v.InConfig(k.Name) {
		return Source{FromFile, v.ConfigFileUsed()}
	}
	return Source{}
}

// build makes a Config of what v holds and the defaults. The error is an Errors.
func build(v *viper.Viper, presets Presets, source func(*Key) Source) (*Config, error) {
	c := &Config{sources: make(map[string]Source, len(keys))}
	var problems Errors
	for i := range keys {
		k := &keys[i]
		v.SetDefault(k.Name, k.defaultValue())
		raw := v.Get(k.Name)
		if raw == nil { // a value in place of the key's section, which is already reported
			raw = k.defaultValue()
		}
		c.sources[k.Name] = source(k)
		if p, ok := presets[k.Name]; ok && c.sources[k.Name].Origin == FromDefault {
			raw, c.sources[k.Name], c.preset = p.Value, p.Source, append(c.preset, k.Name)
		}
		if k.typ == recordsType {
			raw = recordsText(raw)
		}
		written, err := valueOf(raw)
		if k.Name == "memory.limit" && raw == BlockPublishers {
			err = k.parse(c, scalar(k.Default)) // for consumers and the Go runtime
			c.lowerWatermark(BlockPublishers)
		} else if err == nil {
			err = k.parse(c, written)
		}
		if err == nil {
			continue
		}
		problem := &Error{Source: c.sources[k.Name], Key: k.Name, Text: fmt.Sprintf("%s; allowed: %s", err, k.allowed)}
		if !k.Secret {
			problem.Value = written.String()
		}
		problems = append(problems, problem)
	}
	if len(problems) == 0 {
		problems = slices.Concat(checkTLS(c), checkExposure(c), checkPorts(c))
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return c, nil
}

// checkTLS finds files that are missing for TLS.
func checkTLS(c *Config) Errors {
	var problems Errors
	missing := func(key, path, because string) {
		if path == "" {
			problems = append(problems, &Error{Source: c.sources[key], Key: key, Text: "no file given, but " + because})
		}
	}
	t := &c.AMQP.TLS
	if len(c.AMQP.Listen)+len(t.Listen) == 0 {
		problems = append(problems, &Error{Source: c.sources["amqp.listen"], Key: "amqp.listen", Text: "empty, and so is amqp.tls.listen"})
	}
	if key := c.TLSListener(); key != "" {
		missing("amqp.tls.cert", t.Cert, key+" needs one")
		missing("amqp.tls.key", t.Key, key+" needs one")
		if t.ClientCerts != ClientCertsNone {
			missing("amqp.tls.ca", t.CA, "amqp.tls.client_certs: "+string(t.ClientCerts)+" needs one")
		}
	}
	if w := &c.WebTLS; w.Cert+w.Key+w.CA+w.CRL != "" || w.ClientCerts != ClientCertsNone || len(w.Ciphers) > 0 || w.MinVersion == "1.3" {
		missing("websocket.tls.cert", c.WebTLS.Cert, "the other keys of websocket.tls need one")
		missing("websocket.tls.key", c.WebTLS.Key, "websocket.tls.cert needs one")
	}
	a := &c.Admin
	switch {
	case a.Cert != "" && a.Key == "":
		missing("admin.tls.key", a.Key, "admin.tls.cert needs one")
	case a.Cert == "" && a.Key != "":
		missing("admin.tls.cert", a.Cert, "admin.tls.key needs one")
	case a.Cert == "" && a.ClientCA != "":
		missing("admin.tls.cert", a.Cert, "admin.tls.client_ca needs TLS")
	}
	if m := &c.Metrics; m.TLSListen != "" {
		missing("metrics.tls.cert", m.Cert, "metrics.tls.listen needs one")
		missing("metrics.tls.key", m.Key, "metrics.tls.listen needs one")
	}
	h := &c.HTTP
	switch {
	case h.Cert != "" && h.Key == "":
		missing("http.tls.key", h.Key, "http.tls.cert needs one")
	case h.Cert == "" && h.Key != "":
		missing("http.tls.cert", h.Cert, "http.tls.key needs one")
	case h.TLSListen != "":
		missing("http.tls.cert", h.Cert, "http.tls.listen needs one")
	case h.ClientCerts != ClientCertsNone:
		missing("http.tls.cert", h.Cert, "http.tls.client_certs needs TLS")
	}
	return problems
}

// checkExposure reports unprotected cluster and admin listeners that other machines can reach. Host
// names are checked later, when the listener resolves them.
func checkExposure(c *Config) Errors {
	var problems Errors
	open := func(key, address, remedy string) {
		host, _, err := net.SplitHostPort(address)
		ip, noIP := netip.ParseAddr(host)
		if err == nil && (host == "" || noIP == nil && !ip.Unmap().IsLoopback()) {
			problems = append(problems, &Error{Source: c.sources[key], Key: key, Value: address, Text: "can be reached from other machines: " + remedy})
		}
	}
	if c.Cluster.open() {
		open("cluster.listen", c.Cluster.Listen, "set cluster.secret or cluster.tls, or listen on 127.0.0.1")
	}
	if c.Admin.Cert == "" && !c.Admin.Insecure {
		open("admin.listen", c.Admin.Listen,
			"set admin.tls.cert and admin.tls.key, listen on 127.0.0.1, or set admin.insecure: true if the network is private")
	}
	return problems
}

// checkPorts reports conflicting listeners. Port 0 and optional default listeners never conflict.
func checkPorts(c *Config) Errors {
	type listener struct{ key, address string }
	var all []listener
	add := func(key string, addresses ...string) {
		for _, a := range addresses {
			if a != "" && !(c.IsDefault(key) && key != "amqp.listen") {
				all = append(all, listener{key, a})
			}
		}
	}
	for _, p := range c.Protocols() {
		add(p.Section+".listen", *p.Listen...)
		add(p.Section+".tls.listen", *p.TLSListen...)
	}
	add("admin.listen", c.Admin.Listen)
	add("http.listen", c.HTTP.Listen)
	add("http.tls.listen", c.HTTP.TLSListen)
	add("metrics.listen", c.Metrics.Listen)
	add("metrics.tls.listen", c.Metrics.TLSListen)
	add("cluster.listen", c.Cluster.Listen)
	var problems Errors
	for i, l := range all {
		for _, other := range all[:i] {
			if sameListener(l.address, other.address) {
				problems = append(problems, &Error{Source: c.sources[l.key], Key: l.key, Value: l.address,
					Text: fmt.Sprintf("%s = %q has this port, too; give each a port of its own", other.key, other.address)})
				break
			}
		}
	}
	return problems
}

// sameListener says whether two addresses cannot both be listened on.
func sameListener(a, b string) bool {
	host, port, _ := net.SplitHostPort(a)
	other, otherPort, _ := net.SplitHostPort(b)
	if port != otherPort || port == "0" {
		return false
	}
	everywhere := func(host string) bool {
		ip, err := netip.ParseAddr(host)
		return host == "" || err == nil && ip.IsUnspecified()
	}
	return everywhere(host) || everywhere(other) || strings.EqualFold(host, other)
}

// valueOf converts a value from viper, which is text or any YAML type.
func valueOf(raw any) (value, error) {
	switch raw := raw.(type) {
	case string:
		return scalar(raw), nil
	case []string:
		return value{items: raw, list: true, quoted: true}, nil
	case []any:
		v := value{list: true, quoted: true}
		for _, item := range raw {
			inner, err := valueOf(item)
			if err != nil || inner.list {
				return value{}, fmt.Errorf("%v inside the list is not accepted here", item)
			}
			v.items = append(v.items, inner.items[0])
			v.quoted = v.quoted && inner.quoted
		}
		return v, nil
	case map[string]any:
		return value{}, errors.New("a section, not a value")
	default:
		return value{items: []string{fmt.Sprint(raw)}}, nil // a number, boolean or date
	}
}
