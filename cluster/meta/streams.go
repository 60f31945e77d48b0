package meta

import "fmt"

// IsStream reports whether q is a stream. A stream always has a Group, and never changes its type.
func (q *Queue) IsStream() bool {
	return q.Type == TypeStream || (q.Shelved != nil && q.Shelved.Stream)
}

// needGroupFor returns an error unless a replica group exists and is of the kind that holds q.
func needGroupFor(t *txn, q *Queue, id uint64) error {
	g, err := needReplicaGroup(t, id)
	if err == nil && g.Streams != q.IsStream() {
		err = fmt.Errorf("%w: replica group %d is of the wrong kind for %s queue %q", ErrInvalidArgument, id, q.Type, q.Name)
	}
	return err
}
