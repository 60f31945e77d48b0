// Package config reads brokerd's configuration from built-in defaults, a YAML file, BROKERD_*
// environment variables and command-line flags. Each source overrides the one before it. One table,
// in keys.go, defines every setting with its type, default and range; docs/reference/configuration.md and
// deploy/brokerd.yaml are generated from it.
//
// An unknown key or an invalid value makes [Load] fail with one [Error] per problem, and the broker
// does not start. cmd/brokerd calls Load. Other code only reads the resulting [Config], which
// therefore needs no lock.
package config
