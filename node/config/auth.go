package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Auth configures where users and their rights come from.
type Auth struct {
	// Backends are asked in order. In "A+B", A checks the secret and B gives the rights.
	Backends []string
	Timeout  time.Duration // of one question to a backend
	Cache    auth.CacheOptions
	// PasswordHash is "auto", or a key of passwordHashes.
	PasswordHash string

	SharedNames, CloseExpired           bool
	FreeFailures                        int // see auth.Options
	MaxDelay                            time.Duration
	MaxConnections, MaxChannels         int64 // of each external user; -1 for no limit
	MaxPublishRate, MaxPublishBytesRate int64 // likewise

	LDAP LDAP
	HTTP AuthService
}

// Uses reports whether a backend is in the chain.
func (a *Auth) Uses(backend string) bool {
	return slices.ContainsFunc(a.Backends, func(s string) bool { return slices.Contains(strings.Split(s, "+"), backend) })
}

var passwordHashes = map[string]string{"argon2id": meta.HashArgon2id, "sha256": meta.HashSHA256, "sha512": meta.HashSHA512}

// Algorithm returns the stored name of PasswordHash, or "" for "auto".
func (a *Auth) Algorithm() string { return passwordHashes[a.PasswordHash] }

var authKeys = slices.Concat(chainKeys, providerKeys)

var chainKeys = []Key{
	{Name: "auth.backends", Default: "internal",
		kind: stringList(func(c *Config) *[]string { return &c.Auth.Backends }, "a list of internal, oauth2, ldap, http, or pairs such as ldap+internal", checkBackends),
		Help: "Where users come from, in the order of asking. In a pair the first backend checks the password or token, and the second gives the rights of its user with that name."},
	{Name: "auth.password_hash", Default: "auto",
		kind: choice(func(c *Config) *string { return &c.Auth.PasswordHash }, "auto", "argon2id", "sha256", "sha512"),
		Help: "The hash of new passwords. `auto` is argon2id, but SHA-256 for `/api/users`. The SHA hashes are RabbitMQ's: they make a first login much cheaper, and protect weak passwords less."},
	{Name: "auth.timeout", Default: "5s",
		kind: duration(func(c *Config) *time.Duration { return &c.Auth.Timeout }, 0, 10*time.Millisecond, 5*time.Minute, ""),
		Help: "Time that a provider, directory or service has for one login or one question about a right."},
	{Name: "auth.shared_names", Default: "false",
		kind: boolean(func(c *Config) *bool { return &c.Auth.SharedNames }),
		Help: "Pass a wrong password for an internal user on to the other backends, which may have another user of that name."},
	{Name: "auth.close_expired", Default: "true",
		kind: boolean(func(c *Config) *bool { return &c.Auth.CloseExpired }),
		Help: "Close an AMQP 0-9-1 connection when its token expires. With `false` its consumers go on and only new operations are refused, as in RabbitMQ. Other protocols are always closed."},
	{Name: "auth.cache.ttl", Default: "15s",
		kind: duration(func(c *Config) *time.Duration { return &c.Auth.Cache.TTL }, 0, time.Millisecond, 24*time.Hour, "no caching"),
		Help: "How long a login or right that a directory or HTTP service has allowed is used without asking again."},
	{Name: "auth.cache.refusal_ttl", Default: "1s",
		kind: duration(func(c *Config) *time.Duration { return &c.Auth.Cache.RefusalTTL }, 0, time.Millisecond, 24*time.Hour, "no caching"),
		Help: "The same for a refusal."},
	{Name: "auth.cache.size", Default: "50000",
		kind: number(func(c *Config) *int { return &c.Auth.Cache.Size }, 100, 10_000_000),
		Help: "Most allowed logins and rights that are kept for one backend. A quarter as many refusals are kept apart from them."},
	{Name: "auth.throttle.free_failures", Default: "10",
		kind: number(func(c *Config) *int { return &c.Auth.FreeFailures }, 1, 1_000_000),
		Help: "Wrong passwords from one address after which its logins wait, 100 ms longer for each further one. One failure is forgiven every 10 s."},
	{Name: "auth.throttle.max_delay", Default: "3s",
		kind: duration(func(c *Config) *time.Duration { return &c.Auth.MaxDelay }, 0, 100*time.Millisecond, 8*time.Second, "no waiting"),
		Help: "Longest such wait. It is cut to half of `amqp.handshake_timeout`."},
	{Name: "auth.limits.max_connections", Default: "-1",
		kind: number(func(c *Config) *int64 { return &c.Auth.MaxConnections }, -1, 1<<31),
		Help: "Most connections, in the whole cluster, of each user whose rights come from an external backend; -1 for no limit."},
	{Name: "auth.limits.max_channels", Default: "-1",
		kind: number(func(c *Config) *int64 { return &c.Auth.MaxChannels }, -1, 1<<31),
		Help: "The same for channels."},
	{Name: "auth.limits.max_publish_rate", Default: "-1",
		kind: number(func(c *Config) *int64 { return &c.Auth.MaxPublishRate }, -1, 1<<31),
		Help: "The same for messages published a second (docs/quotas.md)."},
	{Name: "auth.limits.max_publish_bytes_rate", Default: "-1",
		kind: number(func(c *Config) *int64 { return &c.Auth.MaxPublishBytesRate }, -1, 1<<40),
		Help: "The same for the bytes of their bodies."},
}

func checkBackends(_ value, items []string) error {
	if len(items) == 0 {
		return errors.New("empty")
	}
	known := []string{"internal", "oauth2", "ldap", "http"}
	for _, item := range items {
		pair := strings.SplitN(item, "+", 2)
		for _, name := range pair {
			if !slices.Contains(known, name) {
				return fmt.Errorf("%q is %w", name, unknownChoice(name, known))
			}
		}
		if len(pair) == 2 && pair[1] == "oauth2" && pair[0] != "oauth2" {
			return fmt.Errorf("%q: oauth2 takes rights from a token, which %s does not have", item, pair[0])
		}
	}
	return nil
}
