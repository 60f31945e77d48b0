package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Auth configures where users and their rights come from.
type Auth struct {
	// Backends are asked in order. In "A+B", A checks the secret and B gives the rights.
	Backends []string
	Timeout  time.Duration // of one question to a backend
}

// Uses reports whether a backend is in the chain.
func (a *Auth) Uses(backend string) bool {
	return slices.ContainsFunc(a.Backends, func(s string) bool { return slices.Contains(strings.Split(s, "+"), backend) })
}

var authKeys = []Key{
	{Name: "auth.backends", Default: "internal",
		kind: stringList(func(c *Config) *[]string { return &c.Auth.Backends }, "a list of internal, oauth2, ldap, http, or pairs such as ldap+internal", checkBackends),
		Help: "Where users come from, in the order of asking. In a pair the first backend checks the password or token, and the second gives the rights of its user with that name."},
	{Name: "auth.timeout", Default: "5s",
		kind: duration(func(c *Config) *time.Duration { return &c.Auth.Timeout }, 0, 10*time.Millisecond, 5*time.Minute, ""),
		Help: "Time that a provider, directory or service has for one login or one question about a right."},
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
