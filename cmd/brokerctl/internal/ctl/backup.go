package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var BackupCommand = noun("backup", "", "Save and restore definitions and messages", backupCreate, backupVerify, backupRestore, backupForget)

func rateFlag(fs *pflag.FlagSet) {
	fs.String("rate", "", "maximum message bytes per second, such as 50MiB (default: no limit)")
}

func (c *Call) rate() (int64, error) {
	s := c.Text("rate")
	if s == "" {
		return 0, nil
	}
	n, err := RabbitSize(s)
	if err != nil {
		return 0, Usagef("--rate: %w", err)
	}
	return n, nil
}

// withPlace adapts a command whose argument names a backup.
func withPlace(run func(c *Call, place string) error) func(*Call) error {
	return func(c *Call) error {
		if c.Arg(0, "") == "" {
			return Usagef("name the directory: %s DIR", c.Cmd.CommandPath())
		}
		return backupProblem(run(c, c.Args[0]))
	}
}

func (c *Call) backupProgress() (tell func(backup.Progress), clear func()) {
	bar := c.progress("queues")
	var last time.Time
	return func(p backup.Progress) {
		if now := time.Now(); bar.on && now.Sub(last) >= progressPause {
			last = now
			bar.what = fmt.Sprintf("%s messages, %s, queues", short(float64(p.Messages)), size(uint64(p.Bytes)))
			bar.at(uint64(p.Queues), uint64(p.Total))
		}
	}, bar.clear
}

var backupCreate = Verb{
	Use: "create DIR", Short: "Back up a running cluster",
	Long: "create saves definitions and messages to a new or empty directory, or as a tar archive to standard output (-).\n" +
		"Each queue is saved at one point in time, with every message that was confirmed and not yet acknowledged.\n" +
		"Exclusive queues are skipped. If a queue cannot be read, the rest is saved as an incomplete backup, and the command fails.\n\n" +
		"--since reads only new messages from the cluster and takes the rest from an earlier backup. Each backup can\n" +
		"still be restored on its own, and on one file system they share disk space. --keep adds a backup to DIR, named\n" +
		"by its time, and deletes the oldest, but never the last complete one of a cluster. Those of a --vhost count apart.\n\n" +
		"DIR may be s3://BUCKET/PREFIX, configured by AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and\n" +
		"AWS_ENDPOINT_URL.",
	Example: "brokerctl backup create /var/backups/monday\n" +
		"brokerctl backup create /var/backups/tuesday --since /var/backups/monday --rate 50MiB\n" +
		"brokerctl backup create /var/backups/brokerd --keep 7\n" +
		"brokerctl backup create - --vhost shop > shop.tar",
	Args: AtMost(1, "one directory"),
	Flags: func(fs *pflag.FlagSet) {
		fs.String("since", "", "directory of a backup of the same cluster, to reuse its messages")
		fs.Uint64("keep", 0, "add a backup to those in DIR and keep this many")
		rateFlag(fs)
	},
	Run: withPlace(runBackupCreate),
}

func runBackupCreate(c *Call, place string) error {
	info, err := c.createBackup(place)
	if err == nil {
		err = info.Failure()
	}
	c.reportBackup(info, err)
	if info == nil {
		return err
	}
	failures := c.checked(info.Check)
	return cmp.Or(err, failures)
}

func (c *Call) warnOf(warning string) { c.Warn("%s", warning) }

// createBackup returns the description of the backup if that is saved, also with an error.
func (c *Call) createBackup(place string) (info *backup.Info, err error) {
	o := backup.CreateOptions{VHost: c.ChosenVHost(), Warn: c.warnOf, AllowIncomplete: true}
	if o.Rate, err = c.rate(); err != nil {
		return nil, err
	}
	var to backup.Folder // nil for standard output
	if place != "-" {
		if to, err = backupFolder(c.Ctx, place); err != nil {
			return nil, err
		}
	}
	switch since, keep := c.Text("since"), int(min(c.Number("keep"), 1<<20)); {
	case keep > 0 && (since != "" || to == nil):
		return nil, Usagef("--keep cannot be combined with --since or with standard output (-)")
	case to == nil && Terminal(c.Out):
		return nil, Usagef("standard output is a terminal: name a directory, or send the tar elsewhere")
	case keep > 0:
		return c.addBackup(to, o, keep)
	case since != "":
		err = c.withBackup(since, backup.Choice{VHost: o.VHost}, func(from backup.Source, _ bool) (err error) {
			if o.Since, err = backup.OpenIn(from); err == nil {
				info, err = c.saveBackup(to, o)
			}
			return err
		})
		return info, err
	}
	return c.saveBackup(to, o)
}

// addBackup adds a backup to a series, and then deletes the oldest ones.
func (c *Call) addBackup(folder backup.Folder, o backup.CreateOptions, keep int) (*backup.Info, error) {
	series, err := backup.OpenSeries(folder)
	if err != nil {
		return nil, err
	}
	if last := series.Newest(); last != nil {
		// Damage would go from one backup to the next, and nobody looks.
		if o.Since, err = c.verifyBackup(last); err != nil {
			if c.Ctx.Err() != nil {
				return nil, err
			}
			c.Warn("the last backup cannot be used, so all messages are read: %v", err)
			o.Since = nil
		}
	}
	if err := c.sweepBackups(series); err != nil {
		c.Warn("the remains of an unfinished backup stay: %v", err)
	}
	info, err := c.saveBackup(series.Next(time.Now()), o)
	if err != nil {
		return info, err
	}
	if err := series.Prune(keep, c.warnOf); err != nil {
		return info, fmt.Errorf("the backup is saved, but an old one stays: %w", err)
	}
	return info, nil
}

// sweepBackups deletes the unfinished backups that are abandoned by the cluster's time and by that of
// this machine. One clock that is ahead must not delete a backup in progress.
func (c *Call) sweepBackups(series *backup.Series) error {
	return series.Sweep(time.Now(), func() (time.Time, error) {
		status, err := c.Nodes().GetNodeStatus(c.Ctx, &adminv1.GetNodeStatusRequest{})
		return status.GetTime().AsTime(), err
	})
}

// saveBackup writes a backup to a folder, or to standard output if that is nil.
func (c *Call) saveBackup(to backup.Folder, o backup.CreateOptions) (_ *backup.Info, err error) {
	ctx, cancel := c.longBounds()
	defer cancel()
	var clear func()
	o.Progress, clear = c.backupProgress()
	var info backup.Info
	if to == nil {
		info, err = backup.CreateTar(ctx, c.conn, c.Out, o)
	} else {
		info, err = backup.CreateIn(ctx, c.conn, to, o)
	}
	clear()
	if err != nil {
		return nil, err
	}
	if to == nil {
		return &info, nil
	}
	return &info, c.showSaved(to, &info)
}

func (c *Call) showSaved(to backup.Folder, info *backup.Info) error {
	saved, err := backup.OpenIn(to)
	if err != nil {
		return err
	}
	queues, err := saved.CountQueues()
	if err != nil {
		return err
	}
	return c.done(output.Object{{Name: "directory", Value: to.String()}, {Name: "id", Value: info.ID}, {Name: "queues", Value: queues},
		{Name: "messages", Value: info.Messages}, {Name: "lost", Value: info.Lost}},
		"saved %d queues with %d messages to %s", queues, info.Messages, to)
}

// longBounds is like bounds, and also lifts the default timeout of unary requests.
func (c *Call) longBounds() (context.Context, context.CancelFunc) {
	ctx, cancel := c.bounds()
	return context.WithValue(ctx, longWork{}, true), cancel
}

// backupProblem gives an error its exit code.
func backupProblem(err error) error {
	switch {
	case errors.Is(err, backup.ErrDamaged), errors.Is(err, backup.ErrNotEmpty), errors.Is(err, backup.ErrAmbiguous):
		return &client.Problem{Code: client.ExitData, Err: err}
	case errors.As(err, new(*fs.PathError)), errors.As(err, new(*os.SyscallError)):
		return client.FileProblem(err)
	}
	return err
}

// reading adapts a command that reads the backup which its argument names.
func reading(choice func(*Call) backup.Choice, run func(c *Call, from backup.Source, chosen bool) error) func(*Call) error {
	return withPlace(func(c *Call, place string) error {
		return c.withBackup(place, choice(c), func(from backup.Source, chosen bool) error { return run(c, from, chosen) })
	})
}

func toVerify(c *Call) backup.Choice { return backup.Choice{Warn: c.warnOf} }

func toRestore(c *Call) backup.Choice {
	target := func() (backup.Origin, error) { return backup.OriginOf(c.Ctx, c.conn) }
	return backup.Choice{Target: target, Full: c.ChosenVHost() == "" && !c.Changed("queue"), VHost: c.ChosenVHost(), Warn: c.warnOf}
}

// verifyBackup opens a backup and reads all of it.
func (c *Call) verifyBackup(from backup.Source) (*backup.Backup, error) {
	b, err := backup.OpenIn(from)
	if err != nil {
		return nil, err
	}
	if b.Info.Incomplete {
		c.Warn("%s %s", from, b.Info.Shortfall())
	}
	bar := c.progress("files")
	err = b.Verify(c.Ctx, func(done, total int) { bar.at(uint64(done), uint64(total)) })
	bar.clear()
	return b, err
}

const otherPlaces = "\nDIR may also be s3://BUCKET/PREFIX, a tar archive, or - for one on standard input."

var backupVerify = Verb{
	Use: "verify DIR", Short: "Check a backup for damaged or missing files",
	Long:    "verify needs no node. It names each file that is damaged or missing. If DIR holds several backups, it reads the latest complete one." + otherPlaces,
	Example: "brokerctl backup verify /var/backups/monday",
	Args:    AtMost(1, "one directory"),
	Offline: true,
	Run: reading(toVerify, func(c *Call, from backup.Source, _ bool) error {
		b, err := c.verifyBackup(from)
		if err != nil {
			return err
		}
		queues, err := b.CountQueues()
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "id", Value: b.Info.ID}, {Name: "created", Value: b.Info.Created},
			{Name: "queues", Value: queues}, {Name: "messages", Value: b.Info.Messages}},
			"%s is whole: %d queues with %d messages, of %s", from, queues, b.Info.Messages, b.Info.Created.Format(time.RFC3339))
	}),
}

var backupRestore = Verb{
	Use: "restore DIR", Short: "Restore a backup into an empty cluster, or one virtual host or queue into a running one",
	Long: "restore verifies a backup, and then restores definitions and messages into a new cluster. With --vhost it restores that\n" +
		"virtual host alone, under the name --as, into a cluster that is in use; set its permissions afterwards. TTLs and delays\n" +
		"resume where they were at the backup. If DIR holds several backups (create --keep), it takes the latest complete one.\n" +
		"If it is interrupted, run it again." + otherPlaces,
	Example: "brokerctl backup restore /var/backups/monday\nbrokerctl backup restore /var/backups/monday --vhost shop --as shop-monday",
	Args:    AtMost(1, "one directory"),
	Flags: func(fs *pflag.FlagSet) {
		fs.String("as", "", "new name of the virtual host, or of the queue (default: its name in the backup)")
		fs.String("queue", "", "append the saved messages of this queue alone, and declare it if it is missing")
		fs.String("behaviour", "", "release whose behaviour the cluster gets, such as 0.3.0 (default: that of the backup)")
		rateFlag(fs)
	},
	Run: reading(toRestore, func(c *Call, from backup.Source, chosen bool) (err error) {
		tell, clear := c.backupProgress()
		o := backup.RestoreOptions{VHost: c.ChosenVHost(), As: c.Text("as"), Behaviour: c.Text("behaviour"),
			Progress: tell, Warn: c.warnOf}
		if o.Rate, err = c.rate(); err != nil {
			return err
		}
		b, err := c.verifyBackup(from)
		if err != nil {
			return err
		}
		restore := b.Restore
		if c.Changed("queue") {
			if o.VHost = cmp.Or(o.VHost, b.Info.VHost, c.VHost); o.Behaviour != "" {
				return Usagef("--behaviour cannot be combined with --queue")
			}
			restore = func(ctx context.Context, conn grpc.ClientConnInterface, o backup.RestoreOptions) (backup.Progress, error) {
				return b.RestoreQueue(ctx, conn, c.Text("queue"), o)
			}
		}
		if o.As != "" && o.VHost == "" && b.Info.VHost == "" {
			return Usagef("--as renames one virtual host: say which with --vhost")
		}
		ctx, cancel := c.longBounds()
		defer cancel()
		p, err := restore(ctx, c.conn, o)
		clear()
		if err != nil {
			return err
		}
		if vhost := cmp.Or(o.As, o.VHost, b.Info.VHost); vhost != "" && !c.Changed("queue") {
			c.Warn("the permissions in vhost '%s' are not restored, so set them for its users (%s)", vhost, shell.Help("permissions set"))
		}
		if p.Earlier > 0 {
			c.Warn("an earlier run had restored %d of the messages, and they were not added again", p.Earlier)
		}
		of := ""
		if chosen {
			of = ", of " + b.Info.Created.Format(time.RFC3339)
		}
		return c.done(output.Object{{Name: "queues", Value: p.Queues}, {Name: "messages", Value: p.Messages}},
			"restored %d queues with %d messages%s", p.Queues, p.Messages, of)
	}),
}
