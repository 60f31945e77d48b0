package ctl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
)

var BackupCommand = noun("backup", "", "Save and restore definitions and messages", backupCreate, backupVerify, backupRestore)

func rateFlag(fs *pflag.FlagSet) {
	fs.String("rate", "", "most bytes of messages a second, such as 50MiB; none by default")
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

// withDirectory adapts a command whose argument is a directory.
func withDirectory(run func(c *Call, dir string) error) func(*Call) error {
	return func(c *Call) error {
		if c.Arg(0, "") == "" {
			return Usagef("name the directory: %s DIR", c.Cmd.CommandPath())
		}
		return run(c, c.Args[0])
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
	Use: "create DIR", Short: "Save what the cluster has, while it is used",
	Long: "create saves definitions and messages to a directory that is empty or not there, or as a tar to standard output (-). Each queue is\n" +
		"saved as of one moment, in which nothing is missing that was confirmed before and not acknowledged. Exclusive queues are left out.\n\n" +
		"With --since only what is new is read from the cluster, and the rest taken from a backup made before; both are whole, and on the\n" +
		"same file system they share the space. With --keep, DIR has many backups: a new one is added, with the time as its name, and\n" +
		"the oldest ones are deleted.",
	Example: "brokerctl backup create /var/backups/monday\n" +
		"brokerctl backup create /var/backups/tuesday --since /var/backups/monday --rate 50MiB\n" +
		"brokerctl backup create /var/backups/brokerd --keep 7\n" +
		"brokerctl backup create - --vhost shop > shop.tar",
	Args: AtMost(1, "one directory"),
	Flags: func(fs *pflag.FlagSet) {
		fs.String("since", "", "directory of a backup of the same cluster to begin with")
		fs.Uint64("keep", 0, "add a backup to those in DIR and keep so many")
		rateFlag(fs)
	},
	Run: withDirectory(runBackupCreate),
}

func runBackupCreate(c *Call, dir string) (err error) {
	tell, clear := c.backupProgress()
	o := backup.CreateOptions{VHost: c.ChosenVHost(), Progress: tell, Warn: func(w string) { c.Warn("%s", w) }}
	if o.Rate, err = c.rate(); err != nil {
		return err
	}
	since, keep := c.Text("since"), int(min(c.Number("keep"), 1<<20))
	var series *backupSeries
	if keep > 0 {
		if since != "" || dir == "-" {
			return Usagef("--keep finds out by itself where to begin, and needs a directory: leave out --since and -")
		}
		if series, err = openSeries(dir); err != nil {
			return client.FileProblem(err)
		}
		since = series.newest()
		dir = series.next(time.Now())
	}
	if since != "" {
		open := backup.Open
		if keep > 0 {
			open = c.verifyBackup // damage would go from one backup to the next, and nobody looks
		}
		if o.Since, err = open(since); err != nil {
			if keep == 0 || c.Ctx.Err() != nil {
				return backupProblem(err)
			}
			c.Warn("the last backup cannot be used, so all is read: %v", err)
			o.Since = nil
		}
	}
	ctx, cancel := c.longBounds()
	defer cancel()
	var info backup.Info
	if dir == "-" {
		if Terminal(c.Out) {
			return Usagef("standard output is a terminal: name a directory, or send the tar elsewhere")
		}
		info, err = backup.CreateTar(ctx, c.conn, c.Out, o)
	} else {
		info, err = backup.Create(ctx, c.conn, dir, o)
	}
	clear()
	if err != nil {
		return backupProblem(err)
	}
	if info.Lost > 0 {
		c.Warn("%d messages are damaged in the cluster and not in the backup", info.Lost)
	}
	if dir == "-" {
		return nil
	}
	if series != nil {
		if err := series.prune(keep); err != nil {
			return client.FileProblem(err)
		}
	}
	saved, err := backup.Open(dir)
	if err != nil {
		return backupProblem(err)
	}
	queues, err := saved.CountQueues()
	if err != nil {
		return backupProblem(err)
	}
	return c.done(output.Object{{Name: "directory", Value: dir}, {Name: "id", Value: info.ID}, {Name: "queues", Value: queues},
		{Name: "messages", Value: info.Messages}, {Name: "lost", Value: info.Lost}},
		"saved %d queues with %d messages to %s", queues, info.Messages, dir)
}

// longBounds is like bounds, and also lifts the default timeout of unary requests.
func (c *Call) longBounds() (context.Context, context.CancelFunc) {
	ctx, cancel := c.bounds()
	return context.WithValue(ctx, longWork{}, true), cancel
}

// backupProblem gives an error its exit code.
func backupProblem(err error) error {
	switch {
	case errors.Is(err, backup.ErrDamaged), errors.Is(err, backup.ErrNotEmpty):
		return &client.Problem{Code: client.ExitData, Err: err}
	case errors.As(err, new(*fs.PathError)), errors.As(err, new(*os.SyscallError)):
		return client.FileProblem(err)
	}
	return err
}

// backupSeries is a directory with backups that are named by their time.
type backupSeries struct {
	dir   string
	names []string // whole ones, oldest first
}

var seriesName = regexp.MustCompile(`^\d{8}T\d{6}Z(-\d+)?$`)

// abandonedAfter is the idle time after which an unfinished backup counts as abandoned.
const abandonedAfter = 24 * time.Hour

// openSeries lists the finished backups and deletes abandoned ones. Another may be in progress.
func openSeries(dir string) (*backupSeries, error) {
	s := &backupSeries{dir: dir}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	list, err := os.ReadDir(dir) // in the order of names
	if err != nil {
		return nil, err
	}
	for _, e := range list {
		if !e.IsDir() || !seriesName.MatchString(e.Name()) {
			continue
		}
		name := filepath.Join(dir, e.Name())
		if backup.Finished(name) {
			s.names = append(s.names, e.Name())
			continue
		}
		if last, err := os.Stat(filepath.Join(name, "messages")); err == nil && time.Since(last.ModTime()) < abandonedAfter {
			continue
		}
		if err := os.RemoveAll(name); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// newest returns the directory of the last backup, empty for none.
func (s *backupSeries) newest() string {
	if len(s.names) == 0 {
		return ""
	}
	return filepath.Join(s.dir, s.names[len(s.names)-1])
}

// next returns the directory for a new backup.
func (s *backupSeries) next(now time.Time) string {
	name := now.UTC().Format("20060102T150405Z")
	if n := len(s.names); n > 0 && s.names[n-1] >= name { // same second, or the clock went back
		base, number, _ := strings.Cut(s.names[n-1], "-")
		k, _ := strconv.Atoi(number) // none is 0
		name = fmt.Sprintf("%s-%03d", base, k+1)
	}
	s.names = append(s.names, name)
	return filepath.Join(s.dir, name)
}

// prune deletes all but the last n backups.
func (s *backupSeries) prune(n int) error {
	for _, old := range s.names[:max(len(s.names)-n, 0)] {
		if err := os.RemoveAll(filepath.Join(s.dir, old)); err != nil {
			return err
		}
	}
	return nil
}

// latestBackup returns the last backup of a series, or else dir.
func latestBackup(dir string) string {
	list, err := os.ReadDir(dir)
	if err != nil {
		return dir // opening it says what is wrong
	}
	for _, e := range slices.Backward(list) {
		if name := filepath.Join(dir, e.Name()); seriesName.MatchString(e.Name()) && backup.Finished(name) {
			return name
		}
	}
	return dir
}

// verifyBackup opens a backup and reads all of it.
func (c *Call) verifyBackup(dir string) (*backup.Backup, error) {
	b, err := backup.Open(dir)
	if err != nil {
		return nil, backupProblem(err)
	}
	bar := c.progress("files")
	err = b.Verify(c.Ctx, func(done, total int) { bar.at(uint64(done), uint64(total)) })
	bar.clear()
	return b, backupProblem(err)
}

var backupVerify = Verb{
	Use: "verify DIR", Short: "Read all of a backup and say whether anything is damaged",
	Long:    "verify needs no node. It names each file that is damaged or missing. Of many backups in DIR (create --keep) it reads the latest.",
	Example: "brokerctl backup verify /var/backups/monday",
	Args:    AtMost(1, "one directory"),
	Offline: true,
	Run: withDirectory(func(c *Call, dir string) (err error) {
		dir = latestBackup(dir)
		b, err := c.verifyBackup(dir)
		if err != nil {
			return err
		}
		queues, err := b.CountQueues()
		if err != nil {
			return backupProblem(err)
		}
		return c.done(output.Object{{Name: "id", Value: b.Info.ID}, {Name: "created", Value: b.Info.Created},
			{Name: "queues", Value: queues}, {Name: "messages", Value: b.Info.Messages}},
			"%s is whole: %d queues with %d messages, of %s", dir, queues, b.Info.Messages, b.Info.Created.Format(time.RFC3339))
	}),
}

var backupRestore = Verb{
	Use: "restore DIR", Short: "Put a backup back: into an empty cluster, or one virtual host under a new name",
	Long: "restore verifies a backup, and then restores definitions and messages into a cluster without queues. With --vhost it restores that\n" +
		"virtual host alone, under the name --as, into a cluster that is in use; permissions are yours to set. Times to live and delays go\n" +
		"on from where they were at the backup. Of many backups in DIR (create --keep) it takes the latest.",
	Example: "brokerctl backup restore /var/backups/monday\nbrokerctl backup restore /var/backups/monday --vhost shop --as shop-monday",
	Args:    AtMost(1, "one directory"),
	Flags: func(fs *pflag.FlagSet) {
		fs.String("as", "", "new name of the virtual host (its own)")
		rateFlag(fs)
	},
	Run: withDirectory(func(c *Call, dir string) (err error) {
		tell, clear := c.backupProgress()
		o := backup.RestoreOptions{VHost: c.ChosenVHost(), As: c.Text("as"), Progress: tell, Warn: func(w string) { c.Warn("%s", w) }}
		if o.Rate, err = c.rate(); err != nil {
			return err
		}
		latest := latestBackup(dir)
		b, err := c.verifyBackup(latest)
		if err != nil {
			return err
		}
		if o.As != "" && o.VHost == "" && b.Info.VHost == "" {
			return Usagef("--as renames one virtual host: say which with --vhost")
		}
		ctx, cancel := c.longBounds()
		defer cancel()
		p, err := b.Restore(ctx, c.conn, o)
		clear()
		if err != nil {
			return backupProblem(err)
		}
		of := ""
		if latest != dir { // it was chosen
			of = ", of " + b.Info.Created.Format(time.RFC3339)
		}
		return c.done(output.Object{{Name: "queues", Value: p.Queues}, {Name: "messages", Value: p.Messages}},
			"restored %d queues with %d messages%s", p.Queues, p.Messages, of)
	}),
}
