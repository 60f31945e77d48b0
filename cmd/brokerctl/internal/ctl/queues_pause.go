package ctl

import adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

func queueState(q *adminv1.Queue) any {
	if q.GetPaused() && q.GetState() == adminv1.QueueState_QUEUE_STATE_RUNNING {
		return "paused"
	}
	return Enum(q.GetState().String(), "QUEUE_STATE_")
}

var queuesPause = Verb{
	Use: "pause NAME", Short: "Stop the deliveries of a queue or stream",
	Long: "pause stops deliveries in all protocols until resume. Consumers stay, and can settle what they hold. basic.get finds nothing.\n" +
		"Publishing, TTLs and length limits go on. The pause survives restarts, failovers, moves, conversions and backups.",
	Example: "brokerctl queues pause orders",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Run: func(c *Call) error {
		if _, err := c.Queues().PauseQueue(c.Ctx, &adminv1.PauseQueueRequest{Vhost: c.VHost, Name: c.name}); err != nil {
			return err
		}
		return c.done(c.about(), "paused queue %q in virtual host %q; TTLs and length limits still apply", c.name, c.VHost)
	},
}

var queuesResume = Verb{
	Use: "resume NAME", Short: "Let a paused queue or stream deliver again",
	Example: "brokerctl queues resume orders",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Run: func(c *Call) error {
		if _, err := c.Queues().ResumeQueue(c.Ctx, &adminv1.ResumeQueueRequest{Vhost: c.VHost, Name: c.name}); err != nil {
			return err
		}
		return c.done(c.about(), "resumed queue %q in virtual host %q", c.name, c.VHost)
	},
}
