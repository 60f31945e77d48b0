package node

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster/auth/ldap"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/node/config"
)

// waitingSettings implements upgrade.Survey.Settings.
func (n *Node) waitingSettings(c upgrade.Change) (list []upgrade.Setting) {
	cfg := n.live.Load()
	add := func(waits bool, key, text string) {
		if waits {
			list = append(list, upgrade.Setting{Key: key, Text: text})
		}
	}
	switch c {
	case upgrade.RabbitKeys:
		return stagedSettings(cfg.Stages)
	case upgrade.ChainDepth:
		most := cfg.AMQP.TLS.MaxIntermediates
		add(most >= 0, "amqp.tls.max_intermediates", fmt.Sprintf("refuses clients with more than %d intermediate certificates", most))
	case upgrade.Placement:
		add(cfg.Node.EffectiveZone() != "", "node.zone", "begins to count for the placement of replicas")
		add(cfg.Cluster.AutoBalance, "cluster.auto_balance", "begins to move queues")
	case upgrade.PasswordHashes:
		add(cfg.Auth.Algorithm() != "" && !cfg.IsExplicit("auth.password_hash"), "auth.password_hash",
			"hashes new passwords with "+cfg.Auth.PasswordHash+", which protects weak ones less than argon2id")
	case upgrade.LikeRabbitMQ:
		add(cfg.AMQP.LikeRabbitMQ && !cfg.IsExplicit("amqp.like_rabbitmq"), "amqp.like_rabbitmq",
			"changes what clients see; set it to false to keep the present behaviour")
		l := &cfg.Auth.LDAP
		names := ldap.Options{UserDN: l.UserDN, UserBind: l.UserBind, UserFilter: l.UserFilter, NameAttribute: l.NameAttribute}
		wholeDNs := cfg.Auth.Uses("ldap") && names.NamesCanBeDNs()
		add(wholeDNs && cfg.AMQP.LikeRabbitMQ && !cfg.IsExplicit("amqp.like_rabbitmq"), "auth.ldap.user_dn",
			"lets every entry of the directory log in with its DN and password")
		uncached := (cfg.Auth.Uses("ldap") || cfg.Auth.Uses("http")) && !asksForLoginCache(cfg)
		add(uncached && cfg.AMQP.LikeRabbitMQ && !cfg.IsExplicit("amqp.like_rabbitmq"), "auth.cache.ttl",
			"is not set, so each login asks the directory or service")
	case upgrade.RabbitTools:
		add(cfg.Admin.LikeRabbitMQ && !cfg.IsExplicit("admin.like_rabbitmq"), "admin.like_rabbitmq",
			"makes aliveness-test and the readiness checks ignore alarms; let monitors ask health/checks/alarms")
	case upgrade.StaticShovels:
		add(len(cfg.Links.Shovels) > 0, "links.shovels", "is left out of exports, and listed without passwords")
	case upgrade.RepeatedImports:
		add(!cfg.Definitions.SkipIfUnchanged && n.definitionsPath() != "", "definitions.skip_if_unchanged",
			"makes each start import the definitions again, which brings back deleted objects and former passwords")
	case upgrade.SlowNodes:
		clustered := len(n.broker.Meta().Voters()) > 1
		add(clustered && cfg.Cluster.SlowMargin > 0, "cluster.slow_margin", "begins to move leaders away from a slow node")
	case upgrade.JournalAlarm:
		now, then := n.diskLimit(), n.broker.Leaders().Replicas().Floor()
		add(now > 0 && then > now, "store.min_free", fmt.Sprintf("blocks publishers below %d MiB instead of %d; %d MiB are free",
			then>>20, now>>20, n.store.FreeBytes()>>20))
	}
	return list
}

// adopts returns a test for a change, for the parts that start before the broker.
func (n *Node) adopts(c upgrade.Change) func() bool {
	return func() bool {
		b := n.clustered.Load()
		return b != nil && b.Adopted(c)
	}
}

// stagedSettings leaves out the values, because a plan needs only the tag monitoring.
func stagedSettings(s *config.Stages) (list []upgrade.Setting) {
	if s == nil {
		return nil
	}
	for _, c := range config.Diff(s.Before, s.After) {
		list = append(list, upgrade.Setting{Key: c.Key, Text: "takes its value from " + s.After.Source(c.Key).String()})
	}
	return list
}
