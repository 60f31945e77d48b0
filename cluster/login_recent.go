package cluster

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/internal/recent"
)

// LoginAccepted is the log message for an accepted login.
const LoginAccepted = "login accepted"

// loginsPerUser bounds the RecentLogins of a user.
const loginsPerUser = 20

// RecentLogin counts the accepted logins of a user from one host by one protocol.
type RecentLogin struct {
	Host, Protocol string
	Count          uint64
	First, Last    time.Time
	logged         time.Time
}

// noteLogin records and logs an accepted login. HTTP and gRPC log in for each request, so they get
// one line an hour for each user and host.
func (b *Broker) noteLogin(id *auth.Identity, by audit.Actor) {
	if by.Address == "" || by.Request != nil { // a link, or an operator who checks a password
		return
	}
	now, due := time.Now(), by.Protocol != "HTTP" && by.Protocol != "gRPC"
	l := RecentLogin{Host: recent.Host(by.Address), Protocol: by.Protocol, First: now}
	b.logins.Update(id.Key(), func(list []RecentLogin) []RecentLogin {
		if i := slices.IndexFunc(list, func(o RecentLogin) bool { return o.Host == l.Host && o.Protocol == l.Protocol }); i >= 0 {
			l = list[i]
			list = slices.Delete(list, i, i+1)
		}
		l.Count, l.Last = l.Count+1, now
		if due = due || now.Sub(l.logged) >= time.Hour; due {
			l.logged = now
		}
		return slices.Insert(list[:min(len(list), loginsPerUser-1)], 0, l)
	})
	if due {
		b.log.Info(LoginAccepted, "user", id.Name, "peer", by.Address, "protocol", by.Protocol, "backend", id.Origin())
	}
}

// RecentLogins returns from where a stored user has logged in at this node, latest first.
func (b *Broker) RecentLogins(user string) []RecentLogin {
	for key, list := range b.logins.All {
		if key == user {
			return slices.Clone(list)
		}
	}
	return nil
}
