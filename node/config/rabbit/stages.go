package rabbit

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/node/config"
)

// lateKeys are the groups of keys that apply only with upgrade.RabbitKeys, because release 0.4.0
// ignored them. For the same reason a mistake in them does not stop the start.
var lateKeys = func() (groups []func(string) bool) {
	for keys := range strings.FieldsSeq(`max_connections max_channels_per_connection ranch_connection_max
		(web_)?(amqp|mqtt|stomp|stream).max_connections (management|prometheus).tcp.max_connections
		vhost_max cluster_queue_limit cluster_exchange_limit channel_max_per_node consumer_max_per_channel
		session_max_per_connection link_max_per_session queue_types default_limits default_policies
		(mqtt.)?message_interceptors web_amqp.allow_origins web_mqtt.allow_origins web_stomp.allow_origins
		total_memory_available_override_value prometheus.path management.login_session_timeout management.(csp|hsts|headers)
		distribution.listener.port_range|kernel.inet_dist_listen_m\w+
		log.(file$|dir) log.console$ log.file.formatter log.file.rotation log.syslog`) {
		groups = append(groups, sections(keys))
	}
	return groups
}()

// omissions say what a translation leaves out.
type omissions struct {
	closed []part
	late   []func(string) bool // of lateKeys
	before bool                // all else that waits for upgrade.RabbitKeys
}

func (t *translator) dropLate() {
	maps.DeleteFunc(t.entries, func(key string, _ *entry) bool {
		return slices.ContainsFunc(t.late, func(covers func(string) bool) bool { return covers(key) })
	})
}

// Load returns the configuration of a node on h: that of Read, overridden by brokerd's own sources.
// Dispensable listeners and late keys that cannot be honoured are left out, with a severe note.
func Load(h Host, flags *pflag.FlagSet) (*config.Config, []Note, error) {
	before, closed, why, err := loadBefore(h, flags)
	if err != nil {
		return nil, nil, err
	}
	cfg, notes, err := loadWithout(h, flags, omissions{closed: closed})
	if err != nil {
		var wrong []func(string) bool
		for i, group := range lateKeys {
			if _, _, cause := loadWithout(h, flags, omissions{closed: closed, late: slices.Concat(wrong, lateKeys[i+1:])}); cause != nil {
				wrong = append(wrong, group)
				why = append(why, Note{Name: "a setting", Text: notEnforced + oneLine(cause), Severe: true})
			}
		}
		if cfg, notes, err = loadWithout(h, flags, omissions{closed: closed, late: wrong}); err != nil {
			return nil, nil, err
		}
	}
	if cfg.Closed = before.Closed; config.Diff(before, cfg) != nil {
		cfg.Stages = &config.Stages{Before: before, After: cfg}
		before.Stages = cfg.Stages
	}
	return cfg, append(notes, why...), nil
}

func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
