package ctl

import (
	"slices"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/client"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// checked ends a command that has checked its result. It announces what is left out, and returns an
// error that names the failures. The command reports success only if that is nil.
func (c *Call) checked(result *adminv1.Check) error {
	c.warnOnce(check.Announcements(result))
	if err := check.Err(result); err != nil {
		return &client.Problem{Code: client.ExitFailure, Err: err}
	}
	return nil
}

// besides returns the warnings of an answer without its failures, which it repeats for earlier
// releases of brokerctl.
func besides(result *adminv1.Check, warnings []string) []string {
	return slices.DeleteFunc(slices.Clone(warnings), func(w string) bool { return slices.Contains(result.GetFailures(), w) })
}
