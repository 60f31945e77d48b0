package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/spf13/viper"
	"golang.org/x/term"
	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/textfile"
)

// app is one run of brokerctl: the flags that most commands have. It belongs to one goroutine.
type app struct {
	config, context           string
	address, dataDir          string
	user, passwordFile        string
	accessTokenFile           string
	tls, skipVerify           bool
	insecurePlaintext         bool
	ca, cert, key, serverName string
	vhost                     string
	output                    string
	columns                   []string
	noHeaders                 bool
	watch, timeout            duration
	yes                       bool
	tool                      string // of RabbitMQ, that brokerctl was started as; empty for itself
	completing                bool   // a shell asks what may come next
}

// defaultTimeout bounds a request; long work has no bound unless --timeout gives one.
const defaultTimeout = 30 * time.Second

func (a *app) globalFlags(fs *pflag.FlagSet) {
	fs.SortFlags = false
	fs.StringVarP(&a.vhost, "vhost", "p", "/", "virtual host")
	fs.StringVarP(&a.output, "output", "o", string(output.Table), "how to print: table, json, yaml or csv")
	fs.StringSliceVar(&a.columns, "columns", nil, "columns of a list, in this order (a,b,c)")
	fs.BoolVar(&a.noHeaders, "no-headers", false, "no line with the names of the columns")
	fs.Var(&a.watch, "watch", "show it again and again, every 2 seconds or --watch=INTERVAL")
	fs.Lookup("watch").NoOptDefVal = "2s"
	fs.Var(&a.timeout, "timeout", "time for a request (30s; none for long work)")
	for _, name := range []string{"watch", "timeout"} {
		fs.Lookup(name).DefValue = "" // or the help would show it as a default of 0s
	}
	fs.BoolVarP(&a.yes, "yes", "y", false, "do not ask before something is destroyed")

	fs.StringVar(&a.address, "address", "", "admin listener to use, host:port; with several (a,b,c) the first that answers")
	fs.StringVar(&a.dataDir, "data-dir", "", "data directory of the node on this machine, whose socket is used ("+client.DefaultDataDir+", or else "+client.SystemDataDir+")")
	fs.StringVar(&a.user, "user", "", "user to log in as; the password comes from BROKERCTL_PASSWORD, --password-file or a prompt")
	fs.StringVar(&a.passwordFile, "password-file", "", "file with the password")
	fs.StringVar(&a.accessTokenFile, "access-token-file", "", "file with an OAuth 2 token to log in with; or set BROKERCTL_ACCESS_TOKEN")
	fs.BoolVar(&a.tls, "tls", false, "use TLS; any other --tls flag implies it")
	fs.StringVar(&a.ca, "tls-ca", "", "file with the authorities to trust, PEM (those of the system)")
	fs.StringVar(&a.cert, "tls-cert", "", "file with a client certificate, PEM")
	fs.StringVar(&a.key, "tls-key", "", "file with its key, PEM")
	fs.StringVar(&a.serverName, "tls-server-name", "", "name that the node's certificate must have (the host of the address)")
	fs.BoolVar(&a.skipVerify, "insecure-skip-verify", false, "take any certificate (for tests only)")
	fs.BoolVar(&a.insecurePlaintext, "insecure-plaintext", false, "send the password without TLS to another machine")
	fs.StringVar(&a.context, "context", "", "context of the configuration file to use (the current one)")
	fs.StringVar(&a.config, "config", "", "configuration file ("+shownConfigFile+")")
}

// persistentFlags adds the global flags and their completions to a command and its subcommands.
func (a *app) persistentFlags(cmd *cobra.Command) {
	a.globalFlags(cmd.PersistentFlags())
	if !a.completing {
		return // cobra keeps what is registered until the process ends
	}
	var formats []cobra.Completion
	for _, f := range output.Formats {
		formats = append(formats, string(f))
	}
	for flag, complete := range map[string]cobra.CompletionFunc{
		"output":  cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp),
		"vhost":   a.completion(a.connected, completeVHosts),
		"context": a.completion(a.offline, completeContexts),
	} {
		if err := cmd.RegisterFlagCompletionFunc(flag, complete); err != nil {
			panic(err) // the flag is added above
		}
	}
}

// shownConfigFile is the path in the help, which is the same for all users.
const shownConfigFile = "~/.config/brokerctl/config.yaml"

// connectionSettings are the flags that BROKERCTL_* variables and contexts can also set.
var connectionSettings = []string{"user", "password-file", "vhost", "tls", "tls-ca", "tls-cert", "tls-key", "tls-server-name",
	"insecure-skip-verify", "insecure-plaintext", "access-token-file"}

func (a *app) configFile() string {
	return cmp.Or(a.config, os.Getenv("BROKERCTL_CONFIG"), client.DefaultConfigFile())
}

// settings merges flags, environment and the context, in this order of precedence.
func (a *app) settings(cmd *cobra.Command) (*viper.Viper, client.Context, error) {
	config, err := client.LoadConfig(a.configFile())
	if err != nil {
		return nil, client.Context{}, err
	}
	x, err := config.Context(cmp.Or(a.context, os.Getenv("BROKERCTL_CONTEXT")))
	if err != nil {
		return nil, x, err
	}
	v := viper.New()
	v.SetEnvPrefix("BROKERCTL")
	v.SetEnvKeyReplacer(strings.NewReplacer("-", "_"))
	v.AutomaticEnv()
	for _, name := range connectionSettings {
		if name == "user" && a.tool != "" {
			continue // RabbitMQ's tools do not log in: theirs says whom a command is about
		}
		if f := cmd.Flags().Lookup(name); f != nil {
			if err := v.BindPFlag(name, f); err != nil {
				return nil, x, err
			}
		}
	}
	return v, x, v.MergeConfigMap(x.Settings())
}

func (a *app) target(cmd *cobra.Command) (client.Target, error) {
	v, x, err := a.settings(cmd)
	if err != nil {
		return client.Target{}, err
	}
	a.vhost = v.GetString("vhost")
	t := client.Target{
		User: v.GetString("user"), CA: v.GetString("tls-ca"), Cert: v.GetString("tls-cert"), Key: v.GetString("tls-key"),
		ServerName: v.GetString("tls-server-name"), SkipVerify: v.GetBool("insecure-skip-verify"),
		Plaintext: v.GetBool("insecure-plaintext"),
	}
	t.TLS = v.GetBool("tls") || t.CA != "" || t.Cert != "" || t.ServerName != "" || t.SkipVerify
	if a.address != "" && a.dataDir != "" {
		return t, usagef("--address and --data-dir are both given; use one")
	}
	// The first source that has an address or a directory decides.
	for _, place := range []client.Context{
		{Address: a.address, DataDir: a.dataDir},
		{Address: os.Getenv("BROKERCTL_ADDRESS"), DataDir: os.Getenv("BROKERCTL_DATA_DIR")},
		{Address: x.Address, DataDir: x.DataDir},
		{DataDir: a.localDataDir()},
	} {
		if place.Address != "" {
			t.Addresses = splitList(place.Address)
			break
		}
		if place.DataDir != "" {
			t.DataDir = place.DataDir
			return t, nil // the socket needs no user
		}
	}
	if t.Token, err = a.accessToken(cmd, v); err != nil {
		return t, err
	}
	if err := t.Validate(); err != nil {
		return t, err
	}
	if t.User != "" && t.Token == nil {
		t.Password, err = a.password(cmd, v, t.User)
	}
	return t, err
}

func splitList(s string) []string {
	list := strings.Split(s, ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	return list
}

func (a *app) password(cmd *cobra.Command, v *viper.Viper, user string) (string, error) {
	if a.passwordFile == "" {
		if p, ok := os.LookupEnv("BROKERCTL_PASSWORD"); ok {
			return p, nil
		}
	}
	if file := v.GetString("password-file"); file != "" {
		return readSecretFile(cmd, file)
	}
	if v.IsSet("password") {
		return v.GetString("password"), nil
	}
	if !terminal(cmd.InOrStdin()) {
		return "", usagef("there is no password for %q: set BROKERCTL_PASSWORD or name a file with --password-file", user)
	}
	return promptSecret(cmd, fmt.Sprintf("Password of %s: ", user))
}

// accessToken returns the source of the token to log in with, or nil. Each request reads the file
// again, so that --watch outlasts a token which another program renews.
func (a *app) accessToken(cmd *cobra.Command, v *viper.Viper) (_ func() string, err error) {
	token, file := os.Getenv("BROKERCTL_ACCESS_TOKEN"), v.GetString("access-token-file")
	switch {
	case a.user != "" && a.accessTokenFile != "":
		return nil, usagef("--user and --access-token-file are both given; use one")
	case a.user != "" || token == "" && file == "":
		return nil, nil
	case token != "" && a.accessTokenFile == "":
		file = ""
	default:
		token, err = readSecretFile(cmd, file)
	}
	return func() string {
		var latest string
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && file != "-" {
			latest, _ = readSecretFile(cmd, file) // it may be in the middle of a replacement
		}
		return strings.TrimSpace(cmp.Or(latest, token))
	}, err
}

// maxSecret bounds a password or token in bytes.
const maxSecret = 64 << 10

// readSecretFile reads a password from a file, or - for standard input, and drops one line end.
func readSecretFile(cmd *cobra.Command, file string) (string, error) {
	in := cmd.InOrStdin()
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return "", client.FileProblem(err)
		}
		defer f.Close()
		in = f
	}
	data, err := io.ReadAll(io.LimitReader(in, maxSecret+1))
	if err != nil {
		return "", client.FileProblem(err)
	}
	if len(data) > maxSecret {
		return "", client.Problemf(client.ExitData, "%s holds more than %d bytes, which is too long for a password", file, maxSecret)
	}
	return strings.TrimSuffix(strings.TrimSuffix(string(textfile.UTF8(data)), "\n"), "\r"), nil
}

func promptSecret(cmd *cobra.Command, prompt string) (string, error) {
	f, ok := cmd.InOrStdin().(*os.File)
	if !ok {
		return "", usagef("a password cannot be asked for without a terminal")
	}
	fmt.Fprint(cmd.ErrOrStderr(), prompt)
	secret, err := term.ReadPassword(int(f.Fd()))
	fmt.Fprintln(cmd.ErrOrStderr())
	if err != nil {
		return "", &client.Problem{Code: client.ExitIO, Err: err}
	}
	return string(secret), nil
}

func terminal(rw any) bool {
	f, ok := rw.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// call is one command with its connection.
type call struct {
	*app
	cmd    *cobra.Command
	ctx    context.Context
	args   []string
	name   string // of the subject of the verb, if it has one
	target client.Target
	conn   grpc.ClientConnInterface
	out    io.Writer
	format output.Format
	node   string // the target of rabbitmqctl's --node, empty for the connected node
}

// runFunc is the type of cobra.Command.RunE.
type runFunc = func(*cobra.Command, []string) error

func (a *app) newCall(cmd *cobra.Command, args []string) *call {
	ctx := cmp.Or(cmd.Context(), context.Background())
	return &call{app: a, cmd: cmd, ctx: ctx, args: args, out: cmd.OutOrStdout(), format: output.Format(a.output)}
}

// offline adapts fn, which needs no node, for cobra.
func (a *app) offline(fn func(*call) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		if !slices.Contains(output.Formats, output.Format(a.output)) {
			return usagef("output %q is none of table, json, yaml and csv", a.output)
		}
		return fn(a.newCall(cmd, args))
	}
}

// connected adapts fn for cobra, and connects to a node for the time that fn runs.
func (a *app) connected(fn func(*call) error) runFunc {
	return a.offline(func(c *call) (err error) {
		if c.target, err = a.target(c.cmd); err != nil {
			return err
		}
		conn, err := c.target.Dial()
		if err != nil {
			return err
		}
		c.conn = timedConn{conn, time.Duration(a.timeout)}
		err = fn(c)
		return client.Explain(cmp.Or(err, conn.Close()), c.target)
	})
}

// timedConn bounds the time of requests.
type timedConn struct {
	grpc.ClientConnInterface
	timeout time.Duration // 0 for the default, and none for long work
}

// longWork marks the context of requests that take as long as they need.
type longWork struct{}

func (c *call) long() context.Context { return context.WithValue(c.ctx, longWork{}, true) }

// Invoke implements grpc.ClientConnInterface.
func (t timedConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if t.timeout != 0 || ctx.Value(longWork{}) == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(t.timeout, defaultTimeout))
		defer cancel()
	}
	return t.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// nameFlag adds --name, which stands for the first argument.
func nameFlag(fs *pflag.FlagSet, noun string) {
	fs.String("name", "", "name of the "+noun+" (or as an argument)")
}

// flagOrArgument returns a value that may be given as a flag or as the first argument.
func (c *call) flagOrArgument(flag string) (string, error) {
	value := c.text(flag)
	if len(c.args) == 0 {
		return value, nil
	}
	if value != "" && value != c.args[0] {
		return "", usagef("the %s is given twice: %q and --%[1]s %[3]q", flag, c.args[0], value)
	}
	return c.args[0], nil
}

func (c *call) text(flag string) string {
	s, _ := c.cmd.Flags().GetString(flag)
	return s
}

// arg returns argument i, or otherwise if it is not given.
func (c *call) arg(i int, otherwise string) string {
	if i < len(c.args) {
		return c.args[i]
	}
	return otherwise
}

func (c *call) bool(flag string) bool {
	b, _ := c.cmd.Flags().GetBool(flag)
	return b
}

func (c *call) list(flag string) []string {
	l, _ := c.cmd.Flags().GetStringArray(flag)
	return l
}

func (c *call) number(flag string) uint64 {
	n, _ := c.cmd.Flags().GetUint64(flag)
	return n
}

func (c *call) changed(flag string) bool { return c.cmd.Flags().Changed(flag) }

// everyVHost adds the flag of lists that shows all virtual hosts.
func everyVHost(fs *pflag.FlagSet) { fs.Bool("all-vhosts", false, "of all virtual hosts") }

// inVHosts adapts a command that has the flag --all-vhosts. It passes run the virtual host to list,
// or "" for all.
func inVHosts(run func(c *call, vhost string) error) func(*call) error {
	return func(c *call) error {
		if !c.bool("all-vhosts") {
			return run(c, c.vhost)
		}
		if c.changed("vhost") {
			return usagef("--vhost and --all-vhosts are both given; use one")
		}
		return run(c, "")
	}
}

// chosenVHost returns --vhost if it is given, or else "" for all virtual hosts.
func (c *call) chosenVHost() string {
	if c.changed("vhost") {
		return c.vhost
	}
	return ""
}

// done says what was done: a sentence for people, an object for programs.
func (c *call) done(o output.Object, format string, args ...any) error {
	if c.format == output.Table {
		return c.println(output.Clean(fmt.Sprintf(format, args...)))
	}
	return writeProblem(output.Item(c.out, c.format, o))
}

// warn prints a message on standard error.
func (c *call) warn(format string, args ...any) {
	fmt.Fprintf(c.cmd.ErrOrStderr(), "brokerctl: %s\n", output.Clean(fmt.Sprintf(format, args...)))
}

func writeProblem(err error) error {
	if err == nil || errors.As(err, new(*client.Problem)) {
		return err
	}
	return &client.Problem{Code: client.ExitIO, Err: fmt.Errorf("cannot write: %w", err)}
}

func shownPath(path string) string {
	if path == "-" {
		return "standard input"
	}
	return filepath.Clean(path)
}

// bounds returns the context of a stream of long work: it ends with --timeout if that is given.
func (c *call) bounds() (context.Context, context.CancelFunc) {
	if c.timeout > 0 {
		return context.WithTimeout(c.ctx, time.Duration(c.timeout))
	}
	return context.WithCancel(c.ctx)
}

func (c *call) println(line string) error {
	_, err := fmt.Fprintln(c.out, line)
	return writeProblem(err)
}

// optional returns the value of a flag, as get reads it, or nil if the flag is not given.
func optional[T any](c *call, flag string, get func(string) T) *T {
	if !c.changed(flag) {
		return nil
	}
	return new(get(flag))
}

// override sets *field to the value of a flag, as get reads it, if the flag is given.
func override[T any](c *call, field *T, flag string, get func(string) T) {
	if c.changed(flag) {
		*field = get(flag)
	}
}
