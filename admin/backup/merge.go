package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Merge restores some queues of a verified backup of a whole cluster into a cluster that is in use.
// It first declares those in missing, and the given vhosts. It then appends the messages of those in
// missing and in present. It restores no other definition. Of o it uses Rate, Progress and Warn.
func (b *Backup) Merge(ctx context.Context, conn grpc.ClientConnInterface, vhosts []string, missing, present []*Queue, o RestoreOptions) (Progress, error) {
	o.VHost, o.As = "", ""
	r := &restoration{backup: b, conn: conn, opts: o, pace: pacer(ctx, o.Rate)}
	if len(vhosts)+len(missing) > 0 {
		data, err := b.Definitions()
		if err == nil {
			data, err = definitionsOf(data, vhosts, missing)
		}
		if err == nil {
			err = r.load(ctx, &adminv1.ImportDefinitionsRequest{File: definitionsFile, Definitions: data})
		}
		if err != nil {
			return r.progress, err
		}
	}
	wanted := map[uint64]bool{}
	for _, q := range slices.Concat(missing, present) {
		wanted[q.ID] = true
		r.progress.Total += countQueue(q.Name)
	}
	err := r.fill(ctx, func(q *Queue) bool { return wanted[q.ID] && len(q.Held) == 0 })
	if err == nil { // as in Restore
		err = r.fill(ctx, func(q *Queue) bool { return wanted[q.ID] && len(q.Held) > 0 })
	}
	return r.progress, err
}

// definitionsOf extracts some vhosts and queues from a cluster's definitions.
func definitionsOf(data []byte, vhosts []string, queues []*Queue) ([]byte, error) {
	var all struct{ VHosts, Queues []json.RawMessage }
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, definitionsFile, err)
	}
	type identity struct{ VHost, Name string }
	wanted := map[identity]bool{}
	for _, name := range vhosts {
		wanted[identity{Name: name}] = true
	}
	for _, q := range queues {
		wanted[identity{q.VHost, q.Name}] = true
	}
	filter := func(items []json.RawMessage) []json.RawMessage {
		return slices.DeleteFunc(append([]json.RawMessage{}, items...), func(item json.RawMessage) bool {
			var id identity
			return json.Unmarshal(item, &id) != nil || !wanted[id]
		})
	}
	return json.Marshal(map[string]any{"rabbitmq_definition_format": "cluster", "vhosts": filter(all.VHosts), "queues": filter(all.Queues)})
}
