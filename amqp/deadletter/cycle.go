package deadletter

import "github.com/brokerd/brokerd/amqp/wire"

// Cycle reports whether sending a dead letter to queue would close a loop that contains no
// rejection. The caller drops the copy for that queue. properties must come from [Letter], so that
// they include the latest death, whose cause is reason.
//
// Cycle walks x-death from the latest death back to the latest one in queue. It returns false if it
// meets a rejection or a malformed entry, or if the message never died in queue. It reads at most
// deaths entries: older ones came with the publish, and a loop through a client is that client's.
func Cycle(properties []byte, queue string, reason Reason, deaths int) bool {
	if reason == Rejected {
		return false
	}
	var v wire.PropertyView
	if wire.ScanProperties(properties, &v) != nil {
		return false
	}
	past, found, err := find(v.Headers, headerDeath)
	if err != nil || !found || past.Kind != wire.KindArray {
		return false
	}
	rejected := Rejected.String()
	r := deathReader{rest: past.Data}
	for d := (rawDeath{}); deaths > 0 && r.next(&d); deaths-- {
		if string(d.reason) == rejected {
			return false
		}
		if string(d.queue) == queue {
			return true
		}
	}
	return false
}
