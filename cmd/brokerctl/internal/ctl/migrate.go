package ctl

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var MigrateCommand = noun("migrate", "migration", "Move from a running RabbitMQ, one application at a time",
	migrateTrial, migratePlan, migrateStart, migrateStatus, migrateFinish, migrateAbort, migrateBack)

const (
	// maxAuthorities bounds the file of --from-ca in bytes.
	maxAuthorities = 512 << 10
	// endPause is how often finish and abort ask for the status.
	endPause = 500 * time.Millisecond
)

func (c *Call) migrations() adminv1.MigrationServiceClient {
	return adminv1.NewMigrationServiceClient(c.conn)
}

func sourceFlags(fs *pflag.FlagSet) {
	rabbitFlags(fs, "from")
	fs.String("quorum", "", "make quorum queues of durable classic queues: all or mirrored")
	prefetchFlag(fs)
	acceptDifferencesFlag(fs)
}

// rabbitFlags adds the flags that lead to RabbitMQ. flag is the one with its URL: from or to.
func rabbitFlags(fs *pflag.FlagSet, flag string) {
	fs.String(flag, "", "RabbitMQ's management listener and an administrator, http://USER@HOST:15672")
	passwordFileFlag(fs, flag)
	fs.String(flag+"-ca", "", "file with the CAs to trust for https and amqps, PEM (default: the nodes' system CAs)")
	fs.StringArray("amqp", nil, "RabbitMQ's AMQP listener, amqp[s]://HOST:PORT; repeat it for several nodes (default: the host of --"+flag+")")
	fs.StringSlice("vhosts", nil, "virtual hosts to migrate, a,b,c (default: --vhost if given, or all)")
}

func passwordFileFlag(fs *pflag.FlagSet, flag string) {
	fs.String(flag+"-password-file", "", "file with that user's password (or in the URL, "+passwordVariable(flag)+" or a prompt)")
}

func passwordVariable(flag string) string { return "BROKERCTL_" + strings.ToUpper(flag) + "_PASSWORD" }

func prefetchFlag(fs *pflag.FlagSet) {
	fs.Uint64("prefetch", 0, "maximum messages in flight per queue, which a crash may repeat (default: 256)")
}

func acceptDifferencesFlag(fs *pflag.FlagSet) {
	fs.Bool("accept-differences", false, "go on although the settings here may discard messages that are kept so far")
}

func (c *Call) migrationOptions() (*adminv1.MigrationOptions, error) {
	o, err := c.rabbitOptions("from")
	if err == nil {
		o.From, err = c.rabbitURL("from")
	}
	return o, err
}

// rabbitOptions returns all options but the URL.
func (c *Call) rabbitOptions(flag string) (*adminv1.MigrationOptions, error) {
	o := &adminv1.MigrationOptions{Amqp: c.list("amqp"), Quorum: c.Text("quorum"), Prefetch: uint32(min(c.Number("prefetch"), math.MaxUint32))}
	o.AcceptDifferences = c.Bool("accept-differences")
	if o.Vhosts, _ = c.Cmd.Flags().GetStringSlice("vhosts"); c.Changed("vhost") {
		o.Vhosts = append(o.Vhosts, c.VHost)
	}
	if len(o.Vhosts) == 0 {
		c.tellScope()
	}
	if file := c.Text(flag + "-ca"); file != "" {
		pem, err := c.ReadFile(file, maxAuthorities)
		if err != nil {
			return nil, err
		}
		o.Ca = strings.ToValidUTF8(string(pem), "")
	}
	return o, nil
}

// rabbitURL returns the URL of a flag with its password.
func (c *Call) rabbitURL(flag string) (string, error) {
	from, err := url.Parse(c.Text(flag))
	if err != nil || from.User == nil { // the error would quote the password
		return "", Usagef("name RabbitMQ's management listener and an administrator, percent-encoded: --%s http://USER@HOST:15672", flag)
	}
	password, given := from.User.Password()
	switch file, variable := c.Text(flag+"-password-file"), os.Getenv(passwordVariable(flag)); {
	case file != "":
		password, err = readPasswordFile(c.Cmd, file)
	case given:
	case variable != "":
		password = variable
	case Terminal(c.Cmd.InOrStdin()):
		password, err = PromptSecret(c.Cmd, fmt.Sprintf("Password of %s at RabbitMQ: ", from.User.Username()))
	default:
		err = Usagef("there is no password for %q: set %s or name a file with --%s-password-file", from.User.Username(), passwordVariable(flag), flag)
	}
	from.User = url.UserPassword(from.User.Username(), password)
	return from.String(), err
}

var migratePlan = Verb{
	Use: "plan", Short: "Report what a migration would do, and change nothing",
	Long: "plan reports what carries over from RabbitMQ, what does not, which settings will differ, which clients are\n" +
		"connected, and how much there is to move.",
	Example: "brokerctl migrate plan --from http://admin@rabbit:15672",
	Flags:   sourceFlags,
	Run: func(c *Call) error {
		o, err := c.migrationOptions()
		if err != nil {
			return err
		}
		r, err := c.migrations().PlanMigration(c.Long(), &adminv1.PlanMigrationRequest{Migration: o})
		if err != nil {
			return err
		}
		next := fmt.Sprintf("Start the migration with the same flags (%s).", shell.Help("migrate start"))
		if refusal := r.GetPlan().GetRefusal(); refusal != "" {
			next = "With the same flags, " + refusal
		}
		return c.showMigrationPlan(r.GetPlan(), "Nothing was changed. "+next)
	},
}

var migrateStart = Verb{
	Use: "start", Short: "Import RabbitMQ's definitions, and let messages follow their consumers",
	Long: "start imports the definitions, with shovels and upstreams disabled. From then on the cluster moves the messages of each queue\n" +
		"to the broker at which its consumers are. Run it again to import again, to add virtual hosts, or to withdraw a finish or abort.",
	Example: "brokerctl migrate start --from http://admin@rabbit:15672\n" +
		"brokerctl migrate start --from https://admin@rabbit:15671 --from-ca ca.pem --vhosts shop,billing --quorum mirrored",
	Flags: sourceFlags,
	Run: func(c *Call) error {
		o, err := c.migrationOptions()
		if err != nil {
			return err
		}
		stop, begin := c.working("importing the definitions"), time.Now()
		r, err := c.migrations().StartMigration(c.Long(), &adminv1.StartMigrationRequest{Migration: o})
		if stop(); err != nil {
			return err
		}
		last := fmt.Sprintf("The migration runs. Move the applications, then run %s", shell.Offer(c.ClusterID(), "migrate finish"))
		failure := c.checked(r.GetPlan().GetCheck())
		if failure == nil {
			failure = c.awaitJob(defaultTimeout + time.Since(begin)) // the job reads as much as the start
		}
		if failure != nil {
			last = "The migration has begun, but is not ready for the applications."
		}
		return cmp.Or(c.showMigrationPlan(r.GetPlan(), last), failure)
	},
}

func sameSourceFlag(fs *pflag.FlagSet) {
	fs.String("from", "", "fail unless the migration is from this URL")
}

// migration returns the status with at most maxQueues queues, or with all for 0.
func (c *Call) migration(maxQueues uint32) (*adminv1.Migration, error) {
	r, err := c.migrations().GetMigration(c.Ctx, &adminv1.GetMigrationRequest{MaxQueues: maxQueues})
	m := r.GetMigration()
	if m.GetPhase() != 0 && c.Changed("from") {
		if u, err := url.Parse(c.Text("from")); err != nil || !strings.HasPrefix(m.GetFrom()+"/", u.Scheme+"://"+u.Host+"/") {
			return nil, client.Problemf(client.ExitData, "the migration is from %s, which --from does not name", m.GetFrom())
		}
	}
	return m, err
}

var migrateStatus = Verb{
	Use: "status", Short: "Show what is left at RabbitMQ, what has moved, and who is still connected",
	Columns: migrationQueueColumns.Names(),
	Example: "brokerctl migrate status\nbrokerctl migrate status --output json",
	Flags:   sameSourceFlag,
	Run: func(c *Call) error {
		return c.Repeat(func(w io.Writer) error {
			m, err := c.migration(0)
			if err != nil {
				return err
			}
			return c.showMigration(w, m)
		})
	},
}

func endFlags(fs *pflag.FlagSet) {
	drainFlags(fs)
	fs.String("from", "", "fail unless the migration is from this URL; after the end, check again with its login, http://USER@HOST:15672")
	passwordFileFlag(fs, "from")
}

func drainFlags(fs *pflag.FlagSet) {
	fs.Var(new(Duration(30*time.Second)), "wait", "give up waiting after this time without progress")
	fs.Bool("restart-delays", false, "also move the messages that wait in retry queues; their delays start over")
	fs.Bool("ignore-idle-clients", false, "do not wait for clients that have not published, and drain the queues that they consume")
}

var migrateFinish = Verb{
	Use: "finish", Short: "Move the remaining messages here, and end the migration",
	Long: "finish succeeds only when every queue in every virtual host of RabbitMQ is empty and no client is connected to it. Otherwise it\n" +
		"says what is left and exits with 75. The cluster then keeps draining, and ends the migration as soon as it can.\n" +
		"If the migration has ended but could not carry everything, finish says what, and exits with 1. Repeated after the end,\n" +
		"it checks RabbitMQ again and moves the rest; once it has succeeded, that needs --from.",
	Example: "brokerctl migrate finish\nbrokerctl migrate finish --wait 10m --only-chosen",
	Flags: func(fs *pflag.FlagSet) {
		endFlags(fs)
		fs.Bool("only-chosen", false, "do not wait for the virtual hosts that start did not choose")
		acceptDifferencesFlag(fs)
	},
	Run: func(c *Call) error { return c.endMigration(false) },
}

var migrateAbort = Verb{
	Use: "abort", Short: "Move the messages back to RabbitMQ, and end the migration",
	Long: "abort is finish in the other direction: it succeeds when the migrated queues here are empty and their virtual hosts have no\n" +
		"client. It hands back the shovels that came from RabbitMQ, and names what only migrate back would carry. The imported\n" +
		"definitions stay.",
	Example: "brokerctl migrate abort\nbrokerctl migrate abort --force",
	Flags: func(fs *pflag.FlagSet) {
		endFlags(fs)
		fs.Bool("force", false, "end at once and leave all messages where they are, as when RabbitMQ is gone")
	},
	Run: func(c *Call) error { return c.endMigration(true) },
}

func (c *Call) endMigration(abort bool) error {
	if _, err := c.migration(1); err != nil {
		return err
	}
	request := &adminv1.EndMigrationRequest{Abort: abort, Force: c.Bool("force"), KeepLogin: true,
		RestartDelays: c.Bool("restart-delays"), IgnoreIdleClients: c.Bool("ignore-idle-clients"), OnlyChosen: c.Bool("only-chosen"),
		AcceptDifferences: c.Bool("accept-differences")}
	r, err := c.migrations().EndMigration(c.Long(), request)
	if check.Err(r.GetCheck()) != nil && c.Changed("from") { // only now is a password needed
		if request.Url, err = c.rabbitURL("from"); err != nil {
			c.Warn("%v", err)
			return c.checked(r.GetCheck())
		}
		r, err = c.migrations().EndMigration(c.Long(), request)
	}
	if err != nil {
		return err
	}
	c.WarnAll(r.GetWarnings())
	if err := c.checked(r.GetCheck()); err != nil {
		return err
	}
	m, err := c.reachEnd(abort)
	if err != nil {
		return err
	}
	var result check.Report
	result.Add(m.GetCheck())
	if !abort {
		for _, loss := range m.GetWarnings() {
			result.Failf("%s", loss)
		}
	}
	if err := c.showMigration(c.Out, m); err != nil {
		return err
	}
	return c.checked(result.Proto())
}

// reachEnd returns the status after the end. The migration keeps its login only if a repeated command
// has something left to do.
func (c *Call) reachEnd(abort bool) (*adminv1.Migration, error) {
	if err := c.awaitEnd(abort); err != nil {
		return nil, err
	}
	m, err := c.migration(0)
	if err != nil || m.GetCheck() == nil || check.Err(m.GetCheck()) != nil {
		return m, err
	}
	r, err := c.migrations().EndMigration(c.Long(), &adminv1.EndMigrationRequest{Abort: abort, ReleaseLogin: true})
	c.WarnAll(r.GetWarnings())
	return m, err
}

// awaitJob waits until a node has read both brokers for the running migration.
func (c *Call) awaitJob(limit time.Duration) error {
	for begin := time.Now(); ; {
		m, err := c.migration(1)
		if err != nil || m.GetSurveyed() != nil || m.GetPhase() != adminv1.MigrationPhase_MIGRATION_PHASE_RUNNING {
			return err
		}
		if time.Since(begin) > limit || !tasks.Sleep(c.Ctx, endPause/5) {
			return cmp.Or(c.Ctx.Err(), error(client.Problemf(client.ExitTemporary,
				"the definitions are imported, but no message moves yet, and the cluster keeps trying: %s", cmp.Or(m.GetError(), "no node runs the migration"))))
		}
	}
}

// awaitEnd waits while the number of remaining messages keeps reaching new lows.
func (c *Call) awaitEnd(abort bool) error {
	ending, ended := adminv1.MigrationPhase_MIGRATION_PHASE_FINISHING, adminv1.MigrationPhase_MIGRATION_PHASE_FINISHED
	remaining := (*adminv1.Migration).GetLeft
	if abort {
		ending, ended = adminv1.MigrationPhase_MIGRATION_PHASE_ABORTING, adminv1.MigrationPhase_MIGRATION_PHASE_ABORTED
		remaining = (*adminv1.Migration).GetHere
	}
	wait := c.duration("wait")
	ctx, cancel := c.bounds()
	defer cancel()
	bar := c.progress("moving messages")
	defer bar.clear()
	least, most, progressed := uint64(math.MaxUint64), uint64(0), time.Now()
	for {
		m, err := c.migration(1)
		if err != nil || m.GetPhase() == ended {
			return err
		} else if m.GetPhase() != ending {
			return client.Problemf(client.ExitData, "another command has changed the migration: it is %s", migrationPhase(m))
		}
		if n := remaining(m); m.GetSurveyed() != nil {
			if most = max(most, n); n < least {
				least, progressed = n, time.Now()
			}
			bar.at(most-n, most)
		}
		reasons, limit := m.GetObstacles(), wait
		if m.GetError() != "" {
			reasons = []string{m.GetError()}
		} else if len(reasons) == 0 { // the job is starting, or checks that the queues stay empty
			reasons, limit = []string{"messages still arrive, or no node runs the migration"}, wait+defaultTimeout
		}
		if time.Since(progressed) > limit || !tasks.Sleep(ctx, endPause) {
			bar.clear()
			goesOn := client.Problemf(client.ExitTemporary,
				"the migration has NOT ended; the cluster keeps trying, and %s waits again", c.Cmd.CommandPath())
			if err := c.Ctx.Err(); err != nil { // nothing says that it is stuck
				c.Warn("%v", goesOn)
				return err
			}
			c.WarnAll(reasons)
			return goesOn
		}
	}
}
