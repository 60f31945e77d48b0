package ctl

import (
	"math"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/units"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

type point = adminv1.TimelinePoint

var timelineColumns = output.Columns[*point]{
	{Name: "time", Get: func(p *point) any { return moment(p.GetTime()) }},
	pointColumn("messages_ready", (*point).GetMessagesReady, false),
	pointColumn("messages_unacknowledged", (*point).GetMessagesUnacknowledged, false),
	pointColumn("publish_rate", (*point).GetPublished, false),
	pointColumn("deliver_rate", (*point).GetDelivered, false),
	pointColumn("ack_rate", (*point).GetAcknowledged, false),
	pointColumn("redeliver_rate", (*point).GetRedelivered, true),
	pointColumn("discard_rate", (*point).GetDiscarded, true),
	pointColumn("route_rate", (*point).GetRouted, true),
	pointColumn("unroutable_rate", func(p *point) float64 { return p.GetReturned() + p.GetDropped() }, true),
	{Name: "known_seconds", Get: func(p *point) any { return p.GetKnownSeconds() }},
	{Name: "partial", Get: func(p *point) any { return p.GetPartial() }},
}

// pointColumn is a figure that is empty in a gap.
func pointColumn[N uint64 | float64](name string, get func(*point) N, extra bool) output.Column[*point] {
	return output.Column[*point]{Name: name, Extra: extra, Get: func(p *point) any {
		if p.GetKnownSeconds() == 0 {
			return nil
		}
		return N(math.Round(float64(get(p))*1000) / 1000)
	}}
}

var TimelineCommand = Verb{
	Use: "timeline", Short: "Show the rates and depths of the last seven days",
	Columns: timelineColumns.Names(),
	Long: "timeline shows a queue, an exchange, the virtual host given by --vhost, or else the whole cluster. Rates are\n" +
		"means per second, and depths the highest mean of one minute. A row without figures is a gap in the records.\n" +
		"A partial row lacks the share of a node.",
	Example: "brokerctl timeline --since 12h\nbrokerctl timeline --queue orders --since 168h --step 6h",
	Flags: func(fs *pflag.FlagSet) {
		fs.String("queue", "", "show this queue or stream, even if it has been deleted")
		fs.String("exchange", "", "show this exchange")
		fs.String("since", "24h", "how far to go back, up to 7d: an age or a time")
		fs.Var(new(Duration), "step", "length of a row, in whole minutes; 0 gives about 60 rows")
	},
	Run: func(c *Call) error { return List(c, timelineColumns, c.timeline) },
}

func (c *Call) timeline(string) (p Page[*point], err error) {
	in := &adminv1.GetTimelineRequest{Vhost: c.ChosenVHost(), Queue: c.Text("queue")}
	if c.Changed("exchange") {
		in.Exchange = new(c.Text("exchange"))
	}
	if in.Queue != "" || in.Exchange != nil {
		in.Vhost = c.VHost
	}
	age, err := units.Duration(c.Text("since"))
	if at, notTime := units.Time(c.Text("since")); notTime == nil {
		age = time.Since(at).Truncate(time.Minute) + time.Minute
	} else if err != nil {
		return p, Usagef("--since: %w", err)
	}
	step, _ := c.Cmd.Flags().GetDuration("step")
	in.AgeSeconds, in.StepSeconds = uint32(age.Seconds()), uint32(step.Seconds())
	for flag, d := range map[string]time.Duration{"since": age, "step": step} {
		if d < 0 || d > 168*time.Hour || d%time.Minute != 0 {
			return p, Usagef("--%s is %v; use whole minutes up to 168h", flag, d)
		}
	}
	r, err := c.Diagnostics().GetTimeline(c.Ctx, in)
	if err != nil {
		return p, err
	}
	if r.GetProblem() != "" {
		c.Warn("the stored records cannot be read: %s", r.GetProblem())
	}
	if first := slices.IndexFunc(r.GetPoints(), func(p *point) bool { return p.GetKnownSeconds() > 0 }); first >= 0 {
		p.Items = r.GetPoints()[first:]
	}
	return p, nil
}
