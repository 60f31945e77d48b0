package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/brokerd/brokerd/cluster/auth"
)

// Logins are the counts of the chain of backends.
type Logins struct {
	Backends           map[string]auth.Stats
	Throttled, Expired uint64
}

func backendFamilies(l *Logins) []family {
	list := []family{
		{"brokerd_logins_throttled_total", "", nil, counter, "Logins that waited because of wrong passwords from their address.", float64(l.Throttled)},
		{"brokerd_logins_expired_total", "", nil, counter, "Tokens that expired on open connections.", float64(l.Expired)},
	}
	for name, n := range l.Backends {
		labels := prometheus.Labels{"backend": name}
		list = append(list, []family{
			{"brokerd_auth_accepted_total", "", labels, counter, "Logins that a backend accepted.", float64(n.Accepted)},
			{"brokerd_auth_refused_total", "", labels, counter, "Logins that a backend refused.", float64(n.Refused)},
			{"brokerd_auth_unanswered_total", "", labels, counter, "Logins that a backend could not check.", float64(n.Delayed)},
			{"brokerd_auth_requests_total", "", labels, counter, "Logins and rights that the cache passed on to the backends ldap and http. For internal, the argon2id hashes that logins took.", float64(n.Requests)},
			{"brokerd_auth_request_failures_total", "", labels, counter, "Requests to a directory or service that failed or timed out.", float64(n.Failures)},
		}...)
	}
	return list
}
