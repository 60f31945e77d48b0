package leadership

import (
	"errors"
	"fmt"
	"io/fs"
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
	switch err := os.Remove(consent); {
	case err == nil:
		return l.replicas.ForgetNewestQueue()
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	newest, err := l.replicas.NewestQueue()
	if err != nil {
		return err
	}
	unknown := 0
	for id, found := range recovered {
		queue, replicated := groups.QueueOf(id)
		if !replicated {
			queue = logs.queueOf(id)
		}
		if queue > s.LastID() && len(found.Blocks) > 0 {
			unknown++
		}
	}
	if unknown == 0 && newest <= s.LastID() {
		return nil
	}
	return fmt.Errorf("%w, and lacks at least %d of their queues: put back the metadata that belongs to them, "+
		"or create the file %s to delete the messages of those queues", ErrOldMetadata, max(unknown, 1), consent)
}
