package ctl

import (
	"errors"
	"os"
	"time"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var SupportCommand = Verb{
	Use: "support [FILE]", Short: "Write one archive about all nodes, to send to support",
	Long: "support writes a zip file with the status, settings, lists, recent log lines and profiles of all nodes that answer, and says\n" +
		"what is missing. It holds names and addresses, but no secrets or messages. FILE must be new; - is standard output.",
	Example: "brokerctl support incident.zip --cpu-seconds 0", Args: AtMost(1, "one file"),
	Flags: func(fs *pflag.FlagSet) {
		fs.Uint64("cpu-seconds", 5, "length of the CPU profiles, at most 20; 0 for none")
	},
	Run: runSupport,
}

func runSupport(c *Call) error {
	seconds, err := c.Bounded("cpu-seconds", 20)
	if err != nil {
		return err
	}
	stop := c.working("collecting")
	r, err := adminv1.NewDiagnosticServiceClient(c.conn).CollectSupport(c.Long(), &adminv1.CollectSupportRequest{CpuSeconds: seconds})
	if stop(); err != nil {
		return err
	}
	for _, missing := range r.GetMissing() {
		c.Warn("the archive lacks %s", missing)
	}
	name := c.Arg(0, "brokerd-support-"+time.Now().UTC().Format("20060102T150405Z")+".zip")
	if name == "-" {
		_, err := c.Out.Write(r.GetArchive())
		return err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_, err = f.Write(r.GetArchive())
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return client.FileProblem(err)
	}
	return c.done(output.Object{{Name: "file", Value: name}, {Name: "missing", Value: r.GetMissing()}}, "wrote %s", name)
}
