package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// RestoreQueue appends the saved messages of one queue of o.VHost to that queue, or to the queue
// o.As, in a cluster that is in use. A missing queue is declared, and under its own name also bound.
func (b *Backup) RestoreQueue(ctx context.Context, conn grpc.ClientConnInterface, name string, o RestoreOptions) (Progress, error) {
	to := cmp.Or(o.As, name)
	o.As = o.VHost
	r := &restoration{backup: b, conn: conn, opts: o, pace: pacer(ctx, o.Rate), queueAs: to, progress: Progress{Total: 1}}
	declaration, bindings, err := b.definitionsOf(o.VHost, name)
	if err != nil {
		return r.progress, err
	}
	if to != name {
		delete(declaration, ownerField) // see withoutOwners
	}
	_, err = adminv1.NewQueueServiceClient(conn).GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: o.VHost, Name: to})
	missing := status.Code(err) == codes.NotFound
	if missing {
		declaration["name"], _ = json.Marshal(to) // a string always encodes
		err = r.loadOne(ctx, "queues", declaration)
	}
	if err == nil && missing && to == name {
		err = r.restoreFormer(ctx, func(saved *adminv1.SavedFormerArguments) bool { return !saved.Exchange && saved.Name == name })
	}
	if err != nil {
		return r.progress, err
	}
	err = b.Queues(func(q *Queue) error {
		if q.VHost != o.VHost || q.Name != name {
			return nil
		} else if q.Stream != nil && !missing {
			return fmt.Errorf("%w: a stream keeps its offsets, so restore it under a name that is free", ErrNotEmpty)
		}
		if !missing {
			q.UndoGuard = 0 // an operator may have ended it
		}
		q.Keys = nil // old deduplication keys must not displace those of a running queue
		return r.queue(ctx, q)
	})
	if err != nil {
		return r.progress, err
	}
	for i := 0; missing && to == name && i < len(bindings); i++ { // last, so that new messages follow the saved ones
		if err := r.loadOne(ctx, "bindings", bindings[i]); err != nil {
			r.warn(fmt.Sprintf("the binding from exchange %s is missing: %s", bindings[i]["source"], status.Convert(err).Message()))
		}
	}
	if b.Info.lacks(o.VHost, name) {
		r.warn(fmt.Sprintf("queue '%s' in vhost '%s' could not be read for this backup: an earlier one may have its messages", name, o.VHost))
	}
	r.progress.Queues++
	return r.progress, nil
}

// definition is an object in a file of definitions.
type definition map[string]json.RawMessage

func (d definition) has(key, value string) bool {
	var text string
	return json.Unmarshal(d[key], &text) == nil && text == value
}

// definitionsOf returns a saved queue and its bindings.
func (b *Backup) definitionsOf(vhost, name string) (queue definition, bindings []definition, _ error) {
	data, err := b.Definitions()
	if err == nil && b.Info.VHost == "" {
		_, data, err = ofVHost(data, vhost)
	}
	var all struct{ Queues, Bindings []definition }
	if err := cmp.Or(err, json.Unmarshal(data, &all)); err != nil {
		return nil, nil, err
	}
	for _, d := range all.Bindings {
		if d.has("destination_type", "queue") && d.has("destination", name) {
			bindings = append(bindings, d)
		}
	}
	for _, d := range all.Queues {
		if d.has("name", name) && cmp.Or(b.Info.VHost, vhost) == vhost {
			return d, bindings, nil
		}
	}
	return nil, nil, status.Errorf(codes.NotFound, "the backup has no queue '%s' in vhost '%s'", name, vhost)
}

func (r *restoration) loadOne(ctx context.Context, section string, d definition) error {
	data, err := json.Marshal(map[string]any{"rabbitmq_definition_format": "single_virtual_host", section: []definition{d}})
	if err != nil {
		return err
	}
	return r.load(ctx, &adminv1.ImportDefinitionsRequest{File: definitionsFile, Vhost: r.opts.VHost, Definitions: data})
}
