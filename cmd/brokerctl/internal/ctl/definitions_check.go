package ctl

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/definitions"
)

var definitionsCheck = Verb{
	Use: "check FILE", Short: "Check a file or a directory without a cluster", Offline: true,
	Long: "check makes every check that needs no cluster, and verifies the routes that the files expect. An unknown\n" +
		"field is a mistake. So is a binding to an exchange or a queue that the files do not define, unless\n" +
		"--external names it. The exit code is 65 if there is a mistake.",
	Example: "brokerctl definitions check topology/\nbrokerctl definitions check shop.yaml --external payments",
	Args:    AtMost(1, "one file or directory"),
	Flags: func(fs *pflag.FlagSet) {
		fileFlag(fs)
		fs.StringArray("external", nil, "an exchange, queue, virtual host or user that somebody else defines (repeatable)")
	},
	Run: func(c *Call) error {
		path, files, err := c.namedDefinitions()
		if err != nil {
			return err
		}
		r, err := definitions.CheckFiles(c.Ctx, files, definitions.CheckOptions{VHost: c.ChosenVHost(), External: c.list("external")})
		if _, mistakes := errors.AsType[definitions.Errors](err); mistakes {
			return &client.Problem{Code: client.ExitData, Err: err}
		}
		if err != nil {
			return err
		}
		warnings := make([]string, len(r.Warnings))
		for i, w := range r.Warnings {
			warnings[i] = w.Error()
		}
		if c.Format == output.Table {
			c.WarnAll(warnings)
		}
		counts := fmt.Sprintf("%d objects, %d routes verified", r.Objects, r.Routes)
		if r.Unverified > 0 {
			counts += fmt.Sprintf(", %d not verified", r.Unverified)
		}
		return c.done(output.Object{
			{Name: "files", Value: len(files)},
			{Name: "objects", Value: r.Objects},
			{Name: "verified_routes", Value: r.Routes},
			{Name: "unverified_routes", Value: r.Unverified},
			{Name: "warnings", Value: warnings},
		}, "%s is valid: %s", ShownPath(path), counts)
	},
}

var definitionsSchema = Verb{
	Use: "schema", Short: "Print the JSON Schema of definitions files, for editors", Offline: true,
	Example: "brokerctl definitions schema",
	Run: func(c *Call) error {
		_, err := c.Out.Write(definitions.Schema())
		return WriteProblem(err)
	},
}
