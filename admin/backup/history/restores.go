package history

import (
	"strconv"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

const restoresInto meta.PairNotes[Restore] = "restored"

// Restore is the last restore into a cluster, a vhost or a queue. A repetition goes by it to add no
// message twice. It is stored as JSON.
type Restore struct {
	Source   string
	VHost    meta.VHostIdentity // without a name for the cluster
	Queue    string             `json:",omitempty"`
	At       time.Time
	Finished bool

	// The rest is for a queue.

	// Declares says that the queue was missing when After was the highest ID.
	Declares bool   `json:",omitempty"`
	After    uint64 `json:",omitempty"`
	QueueID  uint64 `json:",omitempty"` // of the queue that has got messages
	Taken    uint64 `json:",omitempty"` // so many of the first ones
	Open     bool   `json:",omitempty"` // and perhaps more: a call runs, or was cut off
	Dropped  uint64 `json:",omitempty"` // what the queue had lost by purges and faults before that call
}

func nameOf(vhost, queue string) string { return strconv.Quote(vhost) + queue }

// RestoreInto returns the last restore into a queue, a vhost if queue is "", or the cluster if both are.
// It is the zero value unless that restore was from source.
func RestoreInto(s *meta.State, vhost, queue, source string) Restore {
	r := restoresInto.All(s)[nameOf(vhost, queue)]
	if r.Source != source || (vhost != "" && !s.HasVHost(r.VHost)) {
		return Restore{}
	}
	return r
}

// Store returns the command that makes r the result of RestoreInto.
func (r Restore) Store() meta.Command { return restoresInto.Put(nameOf(r.VHost.Name, r.Queue), r) }

// ForgetRestores returns the commands that delete the restores whose targets are gone. A queue has a
// day to be declared.
func ForgetRestores(s *meta.State, now time.Time) (list []meta.Command) {
	for name, r := range restoresInto.All(s) {
		lacksVHost := r.VHost.Name != "" && !s.HasVHost(r.VHost)
		lacksQueue := r.Queue != "" && s.Queue(r.VHost.Name, r.Queue) == nil && now.Sub(r.At) > day
		if lacksVHost || lacksQueue {
			list = append(list, restoresInto.Delete(name))
		}
	}
	return list
}
