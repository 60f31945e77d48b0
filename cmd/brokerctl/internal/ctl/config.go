package ctl

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/shell"
)

var ConfigCommand = noun("config", "", "Contexts: saved connection settings",
	configList, configShow, configUse, configSet, configDelete)

// configVerb adapts v to work on the configuration file: it needs no node, and completes contexts.
func configVerb(v Verb, run func(*Call, *client.Config) error) Verb {
	v.Run = func(c *Call) error {
		config, err := client.LoadConfig(c.configFile())
		if err != nil {
			return err
		}
		return run(c, config)
	}
	v.Offline, v.Complete = true, completeContexts
	return v
}

type namedContext struct {
	name    string
	current bool
	client.Context
}

var contextColumns = output.Columns[namedContext]{
	{Name: "name", Get: func(x namedContext) any { return x.name }},
	{Name: "current", Get: func(x namedContext) any { return x.current }},
	{Name: "address", Get: func(x namedContext) any { return x.Address }},
	{Name: "data_dir", Get: func(x namedContext) any { return x.DataDir }},
	{Name: "user", Get: func(x namedContext) any { return x.User }},
	{Name: "password", Get: func(x namedContext) any { return hidden(x.Password) }, Extra: true},
	{Name: "password_file", Get: func(x namedContext) any { return x.PasswordFile }, Extra: true},
	{Name: "access_token_file", Get: func(x namedContext) any { return x.AccessTokenFile }, Extra: true},
	{Name: "vhost", Get: func(x namedContext) any { return x.VHost }},
	{Name: "tls", Get: func(x namedContext) any { return x.TLS || x.TLSCA != "" || x.TLSCert != "" }},
	{Name: "tls_ca", Get: func(x namedContext) any { return x.TLSCA }, Extra: true},
	{Name: "tls_cert", Get: func(x namedContext) any { return x.TLSCert }, Extra: true},
	{Name: "tls_key", Get: func(x namedContext) any { return x.TLSKey }, Extra: true},
	{Name: "tls_server_name", Get: func(x namedContext) any { return x.TLSServerName }, Extra: true},
	{Name: "insecure_skip_verify", Get: func(x namedContext) any { return x.InsecureSkip }, Extra: true},
	{Name: "insecure_plaintext", Get: func(x namedContext) any { return x.InsecurePlaintext }, Extra: true},
}

// hidden shows that there is a secret.
func hidden(secret string) string {
	if secret == "" {
		return ""
	}
	return "********"
}

var configList = configVerb(Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List the contexts",
	Columns: contextColumns.Names(),
	Example: "brokerctl config list\nbrokerctl config list --output json",
}, func(c *Call, config *client.Config) error {
	var all []namedContext
	for _, name := range config.Names() {
		all = append(all, namedContext{name, name == config.Current, config.Contexts[name]})
	}
	return List(c, contextColumns, OnePage(all))
})

var configShow = configVerb(Verb{
	Use: "show [NAME]", Short: "Show a context (default: the current one), without its password",
	Example: "brokerctl config show prod",
	Args:    AtMost(1, "one name"),
	Flags:   func(fs *pflag.FlagSet) { nameFlag(fs, "context") },
}, func(c *Call, config *client.Config) error {
	name, err := c.flagOrArgument("name")
	if err != nil {
		return err
	}
	name = cmp.Or(name, config.Current)
	if name == "" {
		return client.Problemf(client.ExitNotThere, "there is no current context; %s shows the contexts",
			shell.Anywhere("config list"))
	}
	x, err := config.Context(name)
	if err != nil {
		return err
	}
	return c.Show(contextColumns.Object(namedContext{name, name == config.Current, x}))
})

var configUse = configVerb(Verb{
	Use: "use NAME", Short: "Make a context the current one",
	Long:    "use makes a context the one that commands without --context, --address and --data-dir connect to; '' stands for none.",
	Example: "brokerctl config use prod",
	Args:    AtMost(1, "one name"),
}, func(c *Call, config *client.Config) error {
	if len(c.Args) == 0 {
		return Usagef("name the context: %s NAME ('' for none)", c.Cmd.CommandPath())
	}
	if _, err := config.Context(c.Args[0]); err != nil {
		return err
	}
	config.Current = c.Args[0]
	if err := config.Save(c.configFile()); err != nil {
		return err
	}
	return c.done(output.Object{{Name: "current", Value: config.Current}}, "the current context is %q now", config.Current)
})

var configSet = configVerb(Verb{
	Use: "set NAME", Short: "Create or update a context from the given flags",
	Long: "set writes the flags --address, --data-dir, --user, --password-file, --vhost and --tls... into a context. With --store-password the\n" +
		"password is asked for (or read from BROKERCTL_PASSWORD) and stored, too; the file can be read by its owner only. The first context\n" +
		"becomes the current one. Files are saved by their absolute paths.",
	Example: "brokerctl config set prod --address broker1:8672,broker2:8672 --user admin --tls-ca ca.pem\n" +
		"brokerctl config set local --data-dir /var/lib/brokerd",
	Subject: "context", Args: AtMost(1, "one name"),
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("store-password", false, "store the password in the file")
	},
}, func(c *Call, config *client.Config) error {
	if err := client.CheckContextName(c.name); err != nil {
		return err
	}
	x := config.Contexts[c.name]
	if err := c.changeContext(&x); err != nil {
		return err
	}
	if len(config.Contexts) == 0 {
		config.Current = c.name
	}
	config.Contexts[c.name] = x
	if err := config.Save(c.configFile()); err != nil {
		return err
	}
	return c.done(contextColumns.Object(namedContext{c.name, c.name == config.Current, x}), "wrote context %q", c.name)
})

// changeContext puts the flags that are given into x.
func (c *Call) changeContext(x *client.Context) error {
	if c.Changed("address") && c.Changed("data-dir") {
		return Usagef("--address and --data-dir are both given; use one")
	}
	for name, field := range map[string]*string{
		"address": &x.Address, "user": &x.User, "vhost": &x.VHost, "tls-server-name": &x.TLSServerName,
	} {
		Override(c, field, name, c.Text)
	}
	for name, field := range map[string]*string{
		"data-dir": &x.DataDir, "password-file": &x.PasswordFile, "access-token-file": &x.AccessTokenFile,
		"tls-ca": &x.TLSCA, "tls-cert": &x.TLSCert, "tls-key": &x.TLSKey,
	} {
		if err := c.overridePath(field, name); err != nil {
			return err
		}
	}
	for name, field := range map[string]*bool{
		"tls": &x.TLS, "insecure-skip-verify": &x.InsecureSkip, "insecure-plaintext": &x.InsecurePlaintext,
	} {
		Override(c, field, name, c.Bool)
	}
	switch {
	case c.Changed("address"):
		x.DataDir = ""
	case c.Changed("data-dir"):
		x.Address = ""
	}
	if x.Address != "" {
		t := client.Target{Addresses: splitList(x.Address), Cert: x.TLSCert, Key: x.TLSKey}
		if err := t.Validate(); err != nil {
			return err
		}
	}
	if !c.Bool("store-password") {
		return nil
	}
	if x.User == "" {
		return Usagef("--store-password needs --user")
	}
	var err error
	if p, ok := os.LookupEnv("BROKERCTL_PASSWORD"); ok {
		x.Password = p
	} else if x.Password, err = PromptSecret(c.Cmd, fmt.Sprintf("Password of %s: ", x.User)); err != nil {
		return err
	}
	x.PasswordFile = ""
	return nil
}

// overridePath is Override for a path. It makes that absolute, so that the context works in any directory.
func (c *Call) overridePath(field *string, flag string) (err error) {
	Override(c, field, flag, c.Text)
	if c.Changed(flag) && *field != "" && *field != "-" {
		*field, err = filepath.Abs(*field)
	}
	return client.FileProblem(err)
}

var configDelete = configVerb(Verb{
	Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a context",
	Example: "brokerctl config delete local --yes",
	Subject: "context", Args: AtMost(1, "one name"),
}, func(c *Call, config *client.Config) error {
	if _, ok := config.Contexts[c.name]; !ok {
		return client.Problemf(client.ExitNotThere, "there is no context %q", c.name)
	}
	if err := c.confirm("Delete context %q", c.name); err != nil {
		return err
	}
	delete(config.Contexts, c.name)
	if config.Current == c.name {
		config.Current = ""
	}
	if err := config.Save(c.configFile()); err != nil {
		return err
	}
	return c.done(output.Object{{Name: "name", Value: c.name}}, "deleted context %q", c.name)
})
