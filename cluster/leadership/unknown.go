package leadership

import (
	"errors"
	"fmt"
	"os"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
)

// ErrOldMetadata means that a node has messages of queues that were declared after its metadata was
// written, as in a copy of the files of a running node.
var ErrOldMetadata = errors.New("the metadata is older than the messages")

// checkKnown fails if the store or a replica has a queue whose id s has not given out yet. Nothing
// proves that such a queue was deleted, and the node cannot run beside it, because a new queue would
// get its id. The operator gives the messages up, for one start, by creating the file consent.
func (l *Leaders) checkKnown(s *meta.State, recovered map[uint64]*block.Recovered, logs *logs, consent string) error {
	newest, err := l.replicas.NewestQueue()
	if err != nil {
		return err
	}
	var unknown []uint64
	filled := 0
	for id, found := range recovered {
		queue, replicated := groups.QueueOf(id)
		if !replicated {
			queue = logs.queueOf(id)
		}
		if queue > s.LastID() {
			unknown = append(unknown, id)
			filled += min(len(found.Blocks), 1)
		}
	}
	_, err = os.Stat(consent)
	consents := err == nil
	if !consents && (filled > 0 || newest > s.LastID()) {
		return fmt.Errorf("%w, and lacks at least %d of their queues: put back the metadata that belongs to them, "+
			"or create the file %s to delete the messages of those queues", ErrOldMetadata, max(filled, 1), consent)
	}
	// A deletion in the background could hit the next queue with that id.
	for _, id := range unknown {
		if err := l.opts.Store.Erase(id); err != nil {
			return err
		}
	}
	if !consents {
		return nil
	}
	if err := l.replicas.ForgetNewestQueue(); err != nil {
		return err
	}
	return os.Remove(consent)
}
