package rabbit

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
)

// part is a plugin that a node can start without, or only the TLS listeners of one.
type part struct {
	section string
	secure  bool
}

// dispensable lists the parts, each after those that it needs. Releases without these protocols
// accept any settings for them, and an upgrade must not take AMQP away from such a node.
var dispensable = []part{
	{"mqtt", false}, {"stomp", false}, {"web_amqp", false}, {"web_mqtt", false}, {"web_stomp", false},
	{"mqtt", true}, {"stomp", true}, {"web_amqp", true}, {"web_mqtt", true}, {"web_stomp", true},
}

// covers reports whether listeners depend on p. WebSockets use the settings of their protocol.
func (p part) covers(l part) bool {
	return p == l || !p.secure && (l.section == p.section || l.section == "web_"+p.section)
}

func (p part) key() string {
	if p.secure {
		return p.section + ".tls.listen"
	}
	return p.section + ".listen"
}

// loadBefore returns config.Stages.Before, and the parts that stay closed.
func loadBefore(h Host, flags *pflag.FlagSet) (_ *config.Config, closed []part, why []Note, _ error) {
	load := func(closed []part) (*config.Config, error) {
		cfg, _, err := loadWithout(h, flags, omissions{closed, lateKeys, true})
		return cfg, err
	}
	cfg, err := load(nil)
	if err == nil {
		return cfg, nil, nil, nil
	}
	// A problem may lie in shared settings, such as ssl_options, so only a trial finds its part.
	for i, p := range dispensable {
		_, cause := load(slices.Concat(closed, dispensable[i+1:]))
		if cause == nil {
			continue
		}
		text := "stays closed: "
		if !p.secure {
			text = "stays closed, with all listeners that need rabbitmq_" + p.section + ": "
		}
		closed = append(closed, p)
		why = append(why, Note{Name: p.key(), Text: text + oneLine(cause), Severe: true})
	}
	cfg, still := load(closed)
	// brokerd's own settings must not open a listener whose protections were left out.
	if still != nil || slices.ContainsFunc(closed, func(p part) bool { return slices.ContainsFunc(opened(cfg), p.covers) }) {
		return nil, nil, nil, err
	}
	for _, n := range why {
		cfg.Closed = errors.Join(cfg.Closed, errors.New(n.String()))
	}
	return cfg, closed, why, nil
}

func loadWithout(h Host, flags *pflag.FlagSet, o omissions) (*config.Config, []Note, error) {
	t, err := readWithout(h, o)
	if err != nil {
		return nil, nil, err
	}
	cfg, err := t.Presets.Load(flags)
	if err != nil {
		return nil, nil, err
	}
	cfg.Plugins = t.pluginsRead
	if cfg.IsDefault("mqtt.match_routing_keys") && !slices.ContainsFunc(opened(cfg), part{section: "mqtt"}.covers) {
		cfg.MQTT.MatchKeys = true // routing cannot change when the plugin is enabled later
	}
	for _, p := range opened(cfg) {
		source := cfg.Source(p.key())
		if !slices.Contains(dispensable, p) || source != t.Presets[p.key()].Source {
			continue
		}
		if cfg.Dispensable = append(cfg.Dispensable, p.key()); !p.secure {
			continue
		}
		files := cfg.AMQP.TLS.Options("amqp.tls")
		if strings.HasPrefix(p.section, "web_") && cfg.WebTLS.Cert != "" {
			files = cfg.WebTLS.Options("websocket.tls")
		}
		files.Logger = slog.New(slog.DiscardHandler)
		if _, err := certs.Load(files); err != nil {
			return nil, nil, config.Errors{{Source: source, Key: p.key(), Text: fmt.Sprintf("cannot use the certificate %s: %v", files.Cert, err)}}
		}
	}
	return cfg, t.Notes, nil
}

// opened returns the listeners that have an address.
func opened(cfg *config.Config) (list []part) {
	for _, p := range cfg.Protocols() {
		if len(*p.Listen) > 0 {
			list = append(list, part{p.Section, false})
		}
		if len(*p.TLSListen) > 0 {
			list = append(list, part{p.Section, true})
		}
	}
	return list
}

// leaveOut makes the translation skip its omissions.
func (t *translator) leaveOut() {
	t.dropLate()
	for _, p := range t.closed {
		secure := sections(p.section + `.(listeners.)?ssl`)
		maps.DeleteFunc(t.entries, func(key string, _ *entry) bool { return key == p.section || secure(key) })
	}
}

func (t *translator) isClosed(section string) bool {
	return slices.ContainsFunc(t.closed, func(p part) bool { return p.covers(part{section, false}) })
}
