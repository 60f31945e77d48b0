package ctl

import (
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var UsersCommand = noun("users", "user", "Users, their passwords and tags",
	usersList, usersShow, usersCreate, usersSetPassword, usersSetTags, usersDelete, usersAuthenticate,
	usersWhoami)

var userColumns = output.Columns[*adminv1.User]{
	{Name: "name", Get: func(u *adminv1.User) any { return u.GetName() }},
	{Name: "tags", Get: func(u *adminv1.User) any { return u.GetTags() }},
	{Name: "has_password", Get: func(u *adminv1.User) any { return u.GetHasPassword() }},
	{Name: "hash_algorithm", Get: func(u *adminv1.User) any { return u.GetHashAlgorithm() }, Extra: true},
}

func (c *Call) Users() adminv1.UserServiceClient { return adminv1.NewUserServiceClient(c.conn) }

func (c *Call) UserPages(request *adminv1.ListUsersRequest) Fetcher[*adminv1.User] {
	return pages(c, c.Users().ListUsers, request, (*adminv1.ListUsersResponse).GetUsers)
}

var usersList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List users",
	Columns: withOwner(userColumns).Names(),
	Example: "brokerctl users list\nbrokerctl users list --prefix app --output json",
	Flags:   func(fs *pflag.FlagSet) { filterFlags(fs, "name") },
	Run: func(c *Call) error {
		return List(c, withOwner(userColumns), c.UserPages(&adminv1.ListUsersRequest{NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}))
	},
}

var loginColumns = output.Columns[*adminv1.RecentLogin]{
	{Name: "address", Get: func(l *adminv1.RecentLogin) any { return l.GetAddress() }},
	{Name: "protocol", Get: func(l *adminv1.RecentLogin) any { return l.GetProtocol() }},
	{Name: "node", Get: func(l *adminv1.RecentLogin) any { return l.GetNode() }},
	{Name: "count", Get: func(l *adminv1.RecentLogin) any { return l.GetCount() }},
	{Name: "first", Get: func(l *adminv1.RecentLogin) any { return moment(l.GetFirst()) }},
	{Name: "last", Get: func(l *adminv1.RecentLogin) any { return moment(l.GetLast()) }},
}

var usersShow = Verb{
	Use: "show NAME", Short: "Show a user and the addresses of recent logins",
	Example: "brokerctl users show guest",
	Subject: "user", Args: AtMost(1, "one name"), Complete: completeUsers,
	Run: func(c *Call) error {
		r, err := c.Users().GetUser(c.Ctx, &adminv1.GetUserRequest{Name: c.name, WithLogins: true})
		if err != nil {
			return err
		}
		for _, node := range r.GetUnreachableNodes() {
			c.Warn("the logins at node %s are missing: it does not answer", node)
		}
		shown := append(userColumns.Object(r.GetUser()), output.Member{Name: "logins", Value: loginColumns.Objects(r.GetLogins())})
		return c.Show(andOwner(shown, r.GetUser()))
	},
}

var usersWhoami = Verb{
	Use: "whoami", Short: "Show the user that you are logged in as",
	Example: "brokerctl users whoami",
	Run: func(c *Call) error {
		r, err := c.Users().GetCurrentUser(c.Ctx, &adminv1.GetCurrentUserRequest{})
		if err != nil {
			return err
		}
		return c.Show(output.Object{{Name: "name", Value: r.GetUser().GetName()}, {Name: "tags", Value: r.GetUser().GetTags()},
			{Name: "local", Value: r.GetLocal()}})
	},
}

// forRabbitMQ explains in the help when not to leave the algorithm to the broker.
const forRabbitMQ = "The node's auth.password_hash chooses the hash. RabbitMQ does not know argon2id: to export a user there, pass\n" +
	"--hash-algorithm rabbit_password_hashing_sha256, which protects weak passwords less."

// secretFlags add what secret reads.
func secretFlags(fs *pflag.FlagSet) {
	fs.String("new-password-file", "", "file with the password of the user, - for standard input")
	fs.String("password", "", "the password; visible in the process list, so prefer the file, BROKERCTL_NEW_PASSWORD or the prompt")
	fs.String("password-hash", "", "hash as RabbitMQ exports it, base64")
	fs.String("hash-algorithm", "", "rabbit_password_hashing_sha256 (default of a hash), rabbit_password_hashing_sha512 or brokerd_argon2id; for a password, the node chooses by default")
	fs.Bool("no-password", false, "the user cannot log in with a password")
}

// secret finds the password of the user to create or change, and its algorithm; nil for none.
func (c *Call) secret(user string) (*adminv1.Secret, error) {
	s, err := c.findSecret(user)
	if s != nil {
		s.HashAlgorithm = c.Text("hash-algorithm")
	}
	return s, err
}

func (c *Call) findSecret(user string) (*adminv1.Secret, error) {
	given := 0
	for _, flag := range []string{"new-password-file", "password", "password-hash", "no-password"} {
		if c.Changed(flag) {
			given++
		}
	}
	if given > 1 {
		return nil, Usagef("use one of --new-password-file, --password, --password-hash and --no-password")
	}
	if c.Changed("hash-algorithm") && c.Bool("no-password") {
		return nil, Usagef("--hash-algorithm goes with a password or its hash")
	}
	switch {
	case c.Bool("no-password"):
		return nil, nil
	case c.Changed("password-hash"):
		return &adminv1.Secret{Secret: &adminv1.Secret_PasswordHash{PasswordHash: c.Text("password-hash")}}, nil
	case c.Changed("password"):
		return password(c.Text("password"))
	case c.Changed("new-password-file"):
		p, err := readPasswordFile(c.Cmd, c.Text("new-password-file"))
		if err != nil {
			return nil, err
		}
		return password(p)
	}
	if p, ok := os.LookupEnv("BROKERCTL_NEW_PASSWORD"); ok {
		return password(p)
	}
	return c.askSecret(user)
}

func password(p string) (*adminv1.Secret, error) {
	if p == "" {
		return nil, Usagef("the password is empty; --no-password is for users who cannot log in with one")
	}
	return &adminv1.Secret{Secret: &adminv1.Secret_Password{Password: p}}, nil
}

func (c *Call) askSecret(user string) (*adminv1.Secret, error) {
	if !Terminal(c.Cmd.InOrStdin()) {
		return nil, Usagef("there is no password for %q: use --new-password-file, BROKERCTL_NEW_PASSWORD or --no-password", user)
	}
	first, err := PromptSecret(c.Cmd, "New password of "+user+": ")
	if err != nil {
		return nil, err
	}
	again, err := PromptSecret(c.Cmd, "The same again: ")
	if err != nil {
		return nil, err
	}
	if first != again {
		return nil, client.Problemf(client.ExitData, "the two passwords are different, nothing was done")
	}
	return password(first)
}

var usersCreate = Verb{
	Use: "create NAME", Aliases: []string{"add"}, Short: "Create a user",
	Long: "create creates a user. Without permissions in a virtual host (brokerctl permissions set) the user can log in, but not do\n" +
		"anything there.\n" + forRabbitMQ,
	Example: "echo secret | brokerctl users create app --new-password-file -\n" +
		"brokerctl users create watcher --tags monitoring --no-password",
	Subject: "user", Args: AtMost(1, "one name"),
	Flags: func(fs *pflag.FlagSet) {
		fs.StringSlice("tags", nil, "administrator, monitoring, policymaker, management (a,b,c)")
		secretFlags(fs)
	},
	Run: func(c *Call) error {
		secret, err := c.secret(c.name)
		if err != nil {
			return err
		}
		tags, _ := c.Cmd.Flags().GetStringSlice("tags")
		_, err = c.Users().PutUser(c.Ctx, &adminv1.PutUserRequest{Name: c.name, Tags: tags, Secret: secret, Mode: adminv1.PutMode_PUT_MODE_CREATE})
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "created", Value: true}}, "created user %q", c.name)
	},
}

var usersSetPassword = Verb{
	Use: "set-password NAME", Aliases: []string{"passwd"}, Short: "Change the password of a user",
	Long: "set-password changes the password of a user; open connections stay.\n" + forRabbitMQ,
	Example: "echo geheim | brokerctl users set-password app --new-password-file -\n" +
		"echo geheim | brokerctl users set-password app --new-password-file - --hash-algorithm rabbit_password_hashing_sha256",
	Subject: "user", Args: AtMost(1, "one name"), Complete: completeUsers,
	Flags: secretFlags,
	Run: func(c *Call) error {
		secret, err := c.secret(c.name)
		if err != nil {
			return err
		}
		if _, err := c.Users().SetPassword(c.Ctx, &adminv1.SetPasswordRequest{Name: c.name, Secret: secret}); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}}, "changed the password of user %q", c.name)
	},
}

var usersSetTags = Verb{
	Use: "set-tags NAME [TAG...]", Short: "Replace the tags of a user",
	Example: "brokerctl users set-tags app monitoring policymaker\nbrokerctl users set-tags app",
	Args:    cobra.ArbitraryArgs, Complete: completeUsers,
	Flags: func(fs *pflag.FlagSet) {
		nameFlag(fs, "user")
		fs.StringSlice("tags", nil, "the tags (or as arguments)")
	},
	Run: func(c *Call) error {
		tags, _ := c.Cmd.Flags().GetStringSlice("tags")
		name := c.Text("name")
		if name == "" {
			if len(c.Args) == 0 {
				return Usagef("name the user: %s NAME [TAG...]", c.Cmd.CommandPath())
			}
			name, c.Args = c.Args[0], c.Args[1:]
		}
		for _, arg := range c.Args {
			tags = append(tags, splitList(arg)...)
		}
		if err := c.SetTags(name, tags); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: name}, {Name: "tags", Value: tags}}, "user %q has the tags [%s] now", name,
			strings.Join(tags, ", "))
	},
}

func (c *Call) SetTags(name string, tags []string) error {
	ended := c.endedByTags(name, tags)
	_, err := c.Users().SetUserTags(c.Ctx, &adminv1.SetUserTagsRequest{Name: name, Tags: tags})
	if err == nil {
		c.warnEnded("user", name, ended)
	}
	return err
}

var usersDelete = Verb{
	Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a user, and close the user's connections",
	Example: "brokerctl users delete app --yes",
	Subject: "user", Args: AtMost(1, "one name"), Complete: completeUsers,
	Question: "Delete user %[1]q with all permissions",
	Run: func(c *Call) error {
		if err := c.DeleteUser(c.name); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}}, "deleted user %q", c.name)
	},
}

func (c *Call) DeleteUser(name string) error {
	_, err := c.Users().DeleteUser(c.Ctx, &adminv1.DeleteUserRequest{Name: name})
	return err
}

var usersAuthenticate = Verb{
	Use: "authenticate NAME", Short: "Check the password of a user",
	Long:    "authenticate checks a user's password. The exit code is 77 if it is wrong.",
	Example: "echo guest | brokerctl users authenticate guest --new-password-file -",
	Subject: "user", Args: AtMost(1, "one name"), Complete: completeUsers,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("new-password-file", "", "file with the password to check, - for standard input")
		fs.String("password", "", "the password to check; visible in the process list")
	},
	Run: func(c *Call) (err error) {
		var secret string
		switch {
		case c.Changed("password"):
			secret = c.Text("password")
		case c.Changed("new-password-file"):
			secret, err = readPasswordFile(c.Cmd, c.Text("new-password-file"))
		case Terminal(c.Cmd.InOrStdin()):
			secret, err = PromptSecret(c.Cmd, "Password of "+c.name+": ")
		default:
			err = Usagef("there is no password to check: use --new-password-file")
		}
		if err != nil {
			return err
		}
		valid, err := c.CheckPassword(c.name, secret)
		if err != nil {
			return err
		}
		o := output.Object{{Name: "name", Value: c.name}, {Name: "valid", Value: valid}}
		if valid {
			return c.done(o, "the password is that of user %q", c.name)
		}
		err = client.Problemf(client.ExitPermission, "there is no user %q with this password", c.name)
		if c.Format != output.Table {
			err = errors.Join(c.done(o, ""), err)
		}
		return err
	},
}

func (c *Call) CheckPassword(name, password string) (bool, error) {
	r, err := c.Users().CheckPassword(c.Ctx, &adminv1.CheckPasswordRequest{Name: name, Password: password})
	return r.GetValid(), err
}
