package peer

import (
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// ageRefresh is how long a consumer uses the max-age of its stream before it asks again.
const ageRefresh = 250 * time.Millisecond

// streamAge caches Options.MaxAge for a consumer. remoteConsumer.mu guards it.
type streamAge struct {
	millis int64
	asked  time.Time
}

// dropOld removes the buffered messages that have passed their stream's max-age. The leader sends a
// window ahead, which a slow reader may take hours to get through. mu is held.
func (c *remoteConsumer) dropOld() {
	maxAge := c.h.links.opts.MaxAge
	if c.c.Stream == nil || len(c.kept) == 0 || maxAge == nil {
		return
	}
	if time.Since(c.age.asked) >= ageRefresh {
		if millis, ok := maxAge(c.h.id); ok {
			c.age = streamAge{millis, time.Now()}
		}
	}
	for horizon := c.h.links.opts.Clock.Ago(c.age.millis); c.age.millis > 0 && len(c.kept) > 0; {
		old := c.kept[0]
		if len(old.Records) < block.PrefixLen || block.ArrivedOf(old.Records) >= horizon {
			return
		}
		if old.Count > 1 {
			old, c.kept[0] = split(old, 1)
		} else {
			old.Buffer.Done()
			c.kept = c.kept[1:]
		}
		c.credit(old.Count, old.Bytes)
		c.report.soon(c.s)
	}
}
