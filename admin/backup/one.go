package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/check"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// RestoreQueue appends the saved messages of one queue of o.VHost to that queue, or to the queue
// o.As, in a cluster that is in use. A missing queue is declared, and under its own name also bound.
// A repetition adds what an earlier run has left. Errors include check.ErrFailed.
func (b *Backup) RestoreQueue(ctx context.Context, conn grpc.ClientConnInterface, name string, o RestoreOptions) (Progress, error) {
	to := cmp.Or(o.As, name)
	o.As = o.VHost
	r := &restoration{backup: b, conn: conn, opts: o, pace: pacer(ctx, o.Rate), queueAs: to, progress: Progress{Total: 1},
		source: fmt.Sprintf("%v of backup %s", check.Queue(o.VHost, name), b.Info.ID)}
	declaration, bindings, err := b.definitionsOf(o.VHost, name)
	if err != nil {
		return r.progress, err
	}
	if to != name {
		delete(declaration, ownerField)           // see withoutOwners
		declaration["name"], _ = json.Marshal(to) // a string always encodes
		bindings = nil
	}
	declares, err := r.declareOne(ctx, name, declaration)
	if err != nil {
		return r.progress, err
	}
	promised := &adminv1.RestoredQueue{Vhost: o.VHost, Name: to}
	err = b.Queues(func(q *Queue) error {
		if q.VHost != o.VHost || q.Name != name {
			return nil
		}
		promised = r.promise(q)
		return r.fillOne(ctx, q, declares)
	})
	if err != nil {
		return r.progress, err
	}
	request := &adminv1.CheckRestoreRequest{Vhost: o.VHost, Queues: []*adminv1.RestoredQueue{promised}}
	if declares {
		for _, d := range bindings { // last, so that new messages follow the saved ones
			if err := r.loadOne(ctx, "bindings", d); err != nil {
				r.report.Failf("the binding from exchange %s is missing: %s", d["source"], status.Convert(err).Message())
			}
		}
		promised.Alone = true
		request.Definitions = fileOf(map[string][]definition{"queues": {declaration}, "bindings": bindings})
	}
	if b.Info.lacks(o.VHost, name) {
		r.report.Failf("%v could not be read for this backup: an earlier one may have its messages", check.Queue(o.VHost, name))
	}
	r.progress.Queues++
	_, err = r.ask(ctx, request)
	return r.progress, cmp.Or(err, check.Err(r.report.Proto()))
}

// declareOne declares the queue of RestoreQueue if it is missing. It reports whether this run or an
// earlier one has done so.
func (r *restoration) declareOne(ctx context.Context, savedAs string, declaration definition) (declares bool, _ error) {
	_, err := adminv1.NewQueueServiceClient(r.conn).GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: r.opts.VHost, Name: r.queueAs})
	missing := status.Code(err) == codes.NotFound
	if err != nil && !missing {
		return false, err
	}
	begun, err := adminv1.NewBackupServiceClient(r.conn).BeginQueueRestore(ctx,
		&adminv1.BeginQueueRestoreRequest{Vhost: r.opts.VHost, Name: r.queueAs, Source: r.source})
	if err != nil && !unknownMethod(err) {
		return false, err
	}
	if missing {
		if err := r.loadOne(ctx, "queues", declaration); err != nil {
			return false, err
		}
	}
	declares = missing || begun.GetDeclares()
	r.repeated = declares && !missing
	if !declares || r.queueAs != savedAs {
		return declares, nil
	}
	return true, r.restoreFormer(ctx, func(saved *adminv1.SavedFormerArguments) bool { return !saved.Exchange && saved.Name == savedAs })
}

// fillOne restores the messages of RestoreQueue.
func (r *restoration) fillOne(ctx context.Context, q *Queue, declares bool) error {
	switch {
	case q.Stream != nil && !declares:
		return fmt.Errorf("%w: a stream keeps its offsets, so restore it under a name that is free", ErrNotEmpty)
	case q.Stream != nil && r.repeated && r.holds(ctx, q):
		r.progress.Messages, r.progress.Earlier = q.Messages, q.Messages
		return nil
	case !declares:
		q.UndoGuard = 0 // an operator may have ended it
	}
	q.Keys = nil // old deduplication keys must not displace those of a running queue
	return r.queue(ctx, q)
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

// fileOf returns the definitions file of a vhost with some sections.
func fileOf(sections map[string][]definition) []byte {
	file := map[string]any{"rabbitmq_definition_format": "single_virtual_host"}
	for name, list := range sections {
		file[name] = append([]definition{}, list...)
	}
	data, _ := json.Marshal(file) // all of it was decoded from JSON
	return data
}

func (r *restoration) loadOne(ctx context.Context, section string, d definition) error {
	data := fileOf(map[string][]definition{section: {d}})
	return r.load(ctx, &adminv1.ImportDefinitionsRequest{File: definitionsFile, Vhost: r.opts.VHost, Definitions: data})
}
