package cluster

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/internal/durable"
)

// Records returns the streams in which the broker keeps its own records.
func (b *Broker) Records() *records.Store { return b.records }

func (b *Broker) newRecords() *records.Store {
	return records.New(records.Options{NodeID: b.opts.NodeID, State: b.State, Propose: b.cluster.Propose, Room: b.roomForRecords,
		Handle: func(q *meta.Queue) records.Handle {
			if h := b.leaders.StreamHandle(q); h != nil && b.reachesMajority(q) {
				return h
			}
			return nil
		}})
}

// roomForRecords implements records.Options.Room.
func (b *Broker) roomForRecords() error {
	// The first record may create the journal, which takes several files.
	floor := cmp.Or(8*b.opts.Machine.JournalFileSize, 512<<20)
	if free, err := durable.FreeBytes(b.opts.Meta.Dir); err == nil && free < floor {
		return fmt.Errorf("less than %d MiB of disk are free", floor>>20)
	}
	if b.cluster.DiskAlarm() {
		return errors.New("a node has a disk alarm")
	}
	return nil
}
