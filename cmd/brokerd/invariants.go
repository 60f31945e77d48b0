//go:build invariants

package main

import "github.com/brokerd/brokerd/internal/invariant"

// The brokers of the fault and end-to-end tests are built with this tag.
func init() { invariant.Checking = true }
