package backup

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Selection is what Merge adds to a cluster.
type Selection struct {
	Definitions []byte // of a whole cluster
	// VHosts, Queues and Exchanges are declared. So are the bindings from these exchanges, if Exists
	// or this selection has their destination.
	VHosts            map[string]bool
	Queues, Exchanges map[meta.Name]bool
	// Now is the cluster's time, or zero. A snapshot that seems later was taken by a clock that is
	// ahead, and counts as taken now. The difference would otherwise come off each TTL and delay.
	Now    time.Time
	Exists func(destination meta.Name, queue bool) bool
	Filled map[uint64]bool // the saved queues whose messages are restored
	// Target returns the ID that the queue must have which gets the messages, or 0 if any will do.
	Target func(vhost, queue string) uint64
}

// Merge restores a part of a verified backup of a whole cluster into a cluster that is in use. The
// messages replace those of a frozen queue, and follow those of any other. The Check has what is missing
// although no repetition would mend it.
func (b *Backup) Merge(ctx context.Context, conn grpc.ClientConnInterface, s *Selection, warn func(string)) (Progress, *adminv1.Check, error) {
	r := &restoration{backup: b, conn: conn, opts: RestoreOptions{Warn: warn}, pace: pacer(ctx, 0), merged: s}
	data, err := s.definitions()
	if err == nil {
		err = r.load(ctx, &adminv1.ImportDefinitionsRequest{File: definitionsFile, Definitions: data})
	}
	if err == nil {
		err = r.restoreFormer(ctx, s.selects)
	}
	filled := func(q *Queue) bool { return s.Filled[q.ID] }
	if err == nil {
		err = r.fillInOrder(ctx, filled)
	}
	refill := false
	if err == nil {
		refill, err = r.compare(ctx, data, filled)
	}
	if refill && err == nil {
		err = check.Err(r.report.Proto())
	}
	return r.progress, r.report.Proto(), err
}

func (s *Selection) declares(vhost, queue string) bool {
	return s.Queues[meta.Name{VHost: vhost, Name: queue}]
}

// definitions extracts the selected objects.
func (s *Selection) definitions() ([]byte, error) {
	var all struct{ VHosts, Queues, Exchanges, Bindings []json.RawMessage }
	if err := json.Unmarshal(s.Definitions, &all); err != nil {
		return nil, err
	}
	type object struct {
		VHost, Name, Source, Destination string
		Kind                             string `json:"destination_type"`
	}
	filter := func(items []json.RawMessage, keep func(object) bool) []json.RawMessage {
		return slices.DeleteFunc(append([]json.RawMessage{}, items...), func(item json.RawMessage) bool {
			var o object
			return json.Unmarshal(item, &o) != nil || !keep(o)
		})
	}
	return json.Marshal(map[string]any{
		"rabbitmq_definition_format": "cluster",
		"vhosts":                     filter(all.VHosts, func(o object) bool { return s.VHosts[o.Name] }),
		"queues":                     filter(all.Queues, func(o object) bool { return s.declares(o.VHost, o.Name) }),
		"exchanges":                  filter(all.Exchanges, func(o object) bool { return s.Exchanges[meta.Name{VHost: o.VHost, Name: o.Name}] }),
		"bindings": filter(all.Bindings, func(o object) bool {
			to, queue := meta.Name{VHost: o.VHost, Name: o.Destination}, o.Kind == "queue"
			return s.Exchanges[meta.Name{VHost: o.VHost, Name: o.Source}] && (queue && s.Queues[to] || !queue && s.Exchanges[to] || s.Exists(to, queue))
		}),
	})
}
