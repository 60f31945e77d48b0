package ctl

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
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/spf13/viper"
	"golang.org/x/term"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/textfile"
	"github.com/brokerd/brokerd/node/config/rabbit"
)

// App is one run of brokerctl: the flags that most commands have. It belongs to one goroutine.
type App struct {
	config, context           string
	wantedCluster             string
	address, dataDir          string
	user, passwordFile        string
	accessTokenFile           string
	tls, skipVerify           bool
	insecurePlaintext         bool
	ca, cert, key, serverName string
	VHost                     string
	vhostSet                  bool // by the flag, the environment or the context
	output                    string
	Columns                   []string
	NoHeaders                 bool
	watch, Timeout            Duration
	Yes                       bool
	Tool                      string // of RabbitMQ, that brokerctl was started as; empty for itself
	Completing                bool   // a shell asks what may come next

	// Words is the command line. Unless it is empty, Single completes only the commands that it names.
	Words []string
	// Redirect, if set, may change Call.Target before it is dialed.
	Redirect func(*Call) error
}

// defaultTimeout bounds a request; long work has no bound unless --timeout gives one.
const defaultTimeout = 30 * time.Second

func (a *App) GlobalFlags(fs *pflag.FlagSet) {
	fs.SortFlags = false
	fs.StringVarP(&a.VHost, "vhost", "p", "/", "virtual host")
	fs.StringVarP(&a.output, "output", "o", string(output.Table), "output format: table, json, yaml or csv")
	fs.StringSliceVar(&a.Columns, "columns", nil, "columns of a list, in this order (a,b,c)")
	fs.BoolVar(&a.NoHeaders, "no-headers", false, "omit the header line")
	fs.Var(&a.watch, "watch", "repeat the command every 2 seconds or --watch=INTERVAL")
	fs.Lookup("watch").NoOptDefVal = "2s"
	fs.Var(&a.Timeout, "timeout", "time limit of a request (default: 30s, or none for long operations)")
	for _, name := range []string{"watch", "timeout"} {
		fs.Lookup(name).DefValue = "" // or the help would show it as a default of 0s
	}
	fs.BoolVarP(&a.Yes, "yes", "y", false, "do not ask for confirmation")

	fs.StringVar(&a.address, "address", "", "admin listener to use, host:port; with several (a,b,c) the first that answers")
	fs.StringVar(&a.dataDir, "data-dir", "", "data directory of the node on this machine, whose socket is used (default: "+client.DefaultDataDir+", "+client.SystemDataDir+", or a running node in "+client.DevDir+")")
	fs.StringVar(&a.user, "user", "", "user to log in as; the password comes from BROKERCTL_PASSWORD, --password-file or a prompt")
	fs.StringVar(&a.passwordFile, "password-file", "", "file with the password")
	fs.StringVar(&a.accessTokenFile, "access-token-file", "", "file with an OAuth 2 token to log in with; or set BROKERCTL_ACCESS_TOKEN")
	fs.BoolVar(&a.tls, "tls", false, "use TLS; any other --tls flag implies it")
	fs.StringVar(&a.ca, "tls-ca", "", "file with the CAs to trust, PEM (default: the system's)")
	fs.StringVar(&a.cert, "tls-cert", "", "file with a client certificate, PEM")
	fs.StringVar(&a.key, "tls-key", "", "file with its key, PEM")
	fs.StringVar(&a.serverName, "tls-server-name", "", "name that the node's certificate must have (default: the host of the address)")
	fs.BoolVar(&a.skipVerify, "insecure-skip-verify", false, "accept any certificate (for tests only)")
	fs.BoolVar(&a.insecurePlaintext, "insecure-plaintext", false, "send the password without TLS to another machine")
	fs.StringVar(&a.context, "context", "", "context of the configuration file to use (default: the current one)")
	fs.StringVar(&a.wantedCluster, shell.ClusterFlag, "", "refuse unless the ID of the cluster starts with this; offered commands have it")
	fs.Bool(shell.EscapedFlag, false, "the words of this command line are percent-encoded, as in a URL")
	fs.StringVar(&a.config, "config", "", "configuration file (default: "+shownConfigFile+")")
}

// persistentFlags adds the global flags and their completions to a command and its subcommands.
func (a *App) persistentFlags(cmd *cobra.Command) {
	a.GlobalFlags(cmd.PersistentFlags())
	if !a.Completing {
		return // cobra keeps what is registered until the process ends
	}
	var formats []cobra.Completion
	for _, f := range output.Formats {
		formats = append(formats, string(f))
	}
	for flag, complete := range map[string]cobra.CompletionFunc{
		"output":  cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp),
		"vhost":   a.completion(a.Connected, completeVHosts),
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

func (a *App) configFile() string {
	return cmp.Or(a.config, os.Getenv("BROKERCTL_CONFIG"), client.DefaultConfigFile())
}

// settings merges flags, environment and the context, in this order of precedence.
func (a *App) settings(cmd *cobra.Command) (*viper.Viper, client.Context, error) {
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
		if name == "user" && a.Tool != "" {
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

func (a *App) Target(cmd *cobra.Command) (client.Target, error) {
	v, x, err := a.settings(cmd)
	if err != nil {
		return client.Target{}, err
	}
	a.VHost, a.vhostSet = v.GetString("vhost"), v.IsSet("vhost")
	t := client.Target{
		User: v.GetString("user"), CA: v.GetString("tls-ca"), Cert: v.GetString("tls-cert"), Key: v.GetString("tls-key"),
		ServerName: v.GetString("tls-server-name"), SkipVerify: v.GetBool("insecure-skip-verify"),
		Plaintext: v.GetBool("insecure-plaintext"),
	}
	t.TLS = v.GetBool("tls") || t.CA != "" || t.Cert != "" || t.ServerName != "" || t.SkipVerify
	if a.address != "" && a.dataDir != "" {
		return t, Usagef("--address and --data-dir are both given; use one")
	}
	// The first source that has an address or a directory decides.
	for _, place := range []client.Context{
		{Address: a.address, DataDir: a.dataDir},
		{Address: os.Getenv("BROKERCTL_ADDRESS"), DataDir: os.Getenv("BROKERCTL_DATA_DIR")},
		{Address: x.Address, DataDir: x.DataDir},
		{DataDir: a.LocalDataDir()},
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

func (a *App) password(cmd *cobra.Command, v *viper.Viper, user string) (string, error) {
	if a.passwordFile == "" {
		if p, ok := os.LookupEnv("BROKERCTL_PASSWORD"); ok {
			return p, nil
		}
	}
	if file := v.GetString("password-file"); file != "" {
		return readPasswordFile(cmd, file)
	}
	if v.IsSet("password") {
		return v.GetString("password"), nil
	}
	if !Terminal(cmd.InOrStdin()) {
		return "", Usagef("there is no password for %q: set BROKERCTL_PASSWORD or name a file with --password-file", user)
	}
	return PromptSecret(cmd, fmt.Sprintf("Password of %s: ", user))
}

// accessToken returns the source of the token to log in with, or nil. Each request reads the file
// again, so that --watch outlasts a token which another program renews.
func (a *App) accessToken(cmd *cobra.Command, v *viper.Viper) (_ func() string, err error) {
	token, file := os.Getenv("BROKERCTL_ACCESS_TOKEN"), v.GetString("access-token-file")
	switch {
	case a.user != "" && a.accessTokenFile != "":
		return nil, Usagef("--user and --access-token-file are both given; use one")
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

// MaxSecret bounds a password or token in bytes.
const MaxSecret = 64 << 10

// readPasswordFile is readSecretFile with a warning of what an editor does not show. That stays in
// the password, because a user may have been created from the same file.
func readPasswordFile(cmd *cobra.Command, file string) (string, error) {
	password, err := readSecretFile(cmd, file)
	var flaw string
	switch {
	case strings.ContainsAny(password, "\r\n"):
		flaw = "has more than one line, and even an empty line is"
	case strings.TrimSpace(password) != password:
		flaw = "begins or ends with white space, which is"
	default:
		return password, err
	}
	if file == "-" {
		file = "standard input"
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "brokerctl: %s %s part of the password; if that is not meant, correct it and repeat the command\n",
		output.Clean(file), flaw)
	return password, nil
}

// readSecretFile reads a secret from a file, or - for standard input, and drops one line end.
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
	data, err := io.ReadAll(io.LimitReader(in, MaxSecret+1))
	if err != nil {
		return "", client.FileProblem(err)
	}
	if len(data) > MaxSecret {
		return "", client.Problemf(client.ExitData, "%s holds more than %d bytes, which is too long for a password", file, MaxSecret)
	}
	return strings.TrimSuffix(strings.TrimSuffix(string(textfile.UTF8(data)), "\n"), "\r"), nil
}

func PromptSecret(cmd *cobra.Command, prompt string) (string, error) {
	f, ok := cmd.InOrStdin().(*os.File)
	if !ok {
		return "", Usagef("a password cannot be asked for without a terminal")
	}
	fmt.Fprint(cmd.ErrOrStderr(), prompt)
	secret, err := term.ReadPassword(int(f.Fd()))
	fmt.Fprintln(cmd.ErrOrStderr())
	if err != nil {
		return "", &client.Problem{Code: client.ExitIO, Err: err}
	}
	return string(secret), nil
}

func Terminal(rw any) bool {
	f, ok := rw.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Call is one command with its connection.
type Call struct {
	*App
	Cmd    *cobra.Command
	Ctx    context.Context
	Args   []string
	name   string // of the subject of the verb, if it has one
	Target client.Target
	conn   grpc.ClientConnInterface
	Out    io.Writer
	Format output.Format
	Node   string // the target of rabbitmqctl's --node, empty for the connected node

	dialect dialect   // see learnDialect
	warned  *sync.Map // the texts that warnOnce has printed
}

// runFunc is the type of cobra.Command.RunE.
type runFunc = func(*cobra.Command, []string) error

func (a *App) newCall(cmd *cobra.Command, args []string) *Call {
	ctx := cmp.Or(cmd.Context(), context.Background())
	return &Call{App: a, Cmd: cmd, Ctx: ctx, Args: args, Out: cmd.OutOrStdout(), Format: output.Format(a.output), warned: new(sync.Map)}
}

// offline adapts fn, which needs no node, for cobra.
func (a *App) offline(fn func(*Call) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		if !slices.Contains(output.Formats, output.Format(a.output)) {
			return Usagef("output %q must be table, json, yaml or csv", a.output)
		}
		return fn(a.newCall(cmd, args))
	}
}

// Connected adapts fn for cobra, and connects to a node for the time that fn runs.
func (a *App) Connected(fn func(*Call) error) runFunc {
	return a.offline(func(c *Call) (err error) {
		if c.Target, err = a.Target(c.Cmd); err != nil {
			return err
		}
		if a.Redirect != nil {
			if err := a.Redirect(c); err != nil {
				return err
			}
		}
		conn, err := c.Target.Dial()
		if err != nil {
			return err
		}
		c.conn = timedConn{warnedConn{conn, c.warnOnce}, time.Duration(a.Timeout)}
		err = c.checkCluster()
		if err == nil {
			err = fn(c)
		}
		return client.Explain(cmp.Or(err, conn.Close()), c.Target)
	})
}

// timedConn bounds the time of requests.
type timedConn struct {
	grpc.ClientConnInterface
	timeout time.Duration // 0 for the default, and none for long work
}

// longWork marks the context of requests that take as long as they need.
type longWork struct{}

func (c *Call) Long() context.Context { return context.WithValue(c.Ctx, longWork{}, true) }

// Invoke implements grpc.ClientConnInterface. A method that the node lacks fails with Unimplemented,
// so that callers can fall back to what an older release knows.
func (t timedConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if t.timeout != 0 || ctx.Value(longWork{}) == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(t.timeout, defaultTimeout))
		defer cancel()
	}
	err := t.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	if status.Code(err) == codes.PermissionDenied {
		if lacks, _ := lacksMethod(ctx, t.ClientConnInterface, method); lacks { // in doubt the refusal stands
			return status.Errorf(codes.Unimplemented, "unknown method %s", method)
		}
	}
	return err
}

// nameFlag adds --name, which stands for the first argument.
func nameFlag(fs *pflag.FlagSet, noun string) {
	fs.String("name", "", "name of the "+noun+" (or as an argument)")
}

// flagOrArgument returns a value that may be given as a flag or as the first argument.
func (c *Call) flagOrArgument(flag string) (string, error) {
	value := c.Text(flag)
	if len(c.Args) == 0 {
		return value, nil
	}
	if value != "" && value != c.Args[0] {
		return "", Usagef("the %s is given twice: %q and --%[1]s %[3]q", flag, c.Args[0], value)
	}
	return c.Args[0], nil
}

func (c *Call) Text(flag string) string {
	s, _ := c.Cmd.Flags().GetString(flag)
	return s
}

// Arg returns argument i, or otherwise if it is not given.
func (c *Call) Arg(i int, otherwise string) string {
	if i < len(c.Args) {
		return c.Args[i]
	}
	return otherwise
}

func (c *Call) Bool(flag string) bool {
	b, _ := c.Cmd.Flags().GetBool(flag)
	return b
}

func (c *Call) list(flag string) []string {
	l, _ := c.Cmd.Flags().GetStringArray(flag)
	return l
}

func (c *Call) Number(flag string) uint64 {
	n, _ := c.Cmd.Flags().GetUint64(flag)
	return n
}

func (c *Call) Changed(flag string) bool { return c.Cmd.Flags().Changed(flag) }

// done says what was done: a sentence for people, an object for programs.
func (c *Call) done(o output.Object, format string, args ...any) error {
	if c.Format == output.Table {
		return c.Println(output.Clean(fmt.Sprintf(format, args...)))
	}
	return WriteProblem(output.Item(c.Out, c.Format, o))
}

// Warn prints a message on standard error.
func (c *Call) Warn(format string, args ...any) {
	fmt.Fprintf(c.Cmd.ErrOrStderr(), "brokerctl: %s\n", output.Clean(fmt.Sprintf(format, args...)))
}

func WriteProblem(err error) error {
	if err == nil || errors.As(err, new(*client.Problem)) {
		return err
	}
	return &client.Problem{Code: client.ExitIO, Err: fmt.Errorf("cannot write: %w", err)}
}

func ShownPath(path string) string {
	if path == "-" {
		return "standard input"
	}
	return filepath.Clean(path)
}

// bounds returns the context of a stream of long work: it ends with --timeout if that is given.
func (c *Call) bounds() (context.Context, context.CancelFunc) {
	if c.Timeout > 0 {
		return context.WithTimeout(c.Ctx, time.Duration(c.Timeout))
	}
	return context.WithCancel(c.Ctx)
}

func (c *Call) Println(line string) error {
	_, err := fmt.Fprintln(c.Out, line)
	return WriteProblem(err)
}

// optional returns the value of a flag, as get reads it, or nil if the flag is not given.
func optional[T any](c *Call, flag string, get func(string) T) *T {
	if !c.Changed(flag) {
		return nil
	}
	return new(get(flag))
}

// Override sets *field to the value of a flag, as get reads it, if the flag is given.
func Override[T any](c *Call, field *T, flag string, get func(string) T) {
	if c.Changed(flag) {
		*field = get(flag)
	}
}

// Need checks that there is one argument for each name.
func (c *Call) Need(names ...string) error {
	if len(c.Args) != len(names) {
		return Usagef("%s needs %s, but got %d arguments", c.Cmd.CommandPath(), strings.Join(names, " "), len(c.Args))
	}
	return nil
}

// LocalDataDir returns the data directory of the node on this machine if none is given.
func (a *App) LocalDataDir() string {
	dirs := []string{client.DefaultDataDir, client.SystemDataDir}
	switch {
	case rabbit.InImage():
		return rabbit.Local().DataDir()
	case a.Tool != "" || a.wantedCluster != "": // a node in RabbitMQ mode offers commands too
		dirs = append(dirs, rabbit.Local().DataDir())
	}
	return client.OrDevNode(client.FindDataDir(dirs...), client.DevDir)
}
