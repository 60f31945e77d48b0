package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// formerFile holds the former arguments of altered and converted objects, for which RabbitMQ's
// definitions have no place. A backup has it only if there are some.
const formerFile = "former-arguments.json"

// formerInFlight is about how many objects share a sync when their former arguments are restored.
const formerInFlight = 16

func (c *creation) writeFormer() error {
	if len(c.former) == 0 {
		return nil
	}
	data, err := json.Marshal(c.former)
	if err != nil {
		return err
	}
	return c.files.write(formerFile, bytes.NewReader(append(data, '\n')))
}

// restoreFormer lets the wanted objects, which r has declared, accept their former arguments again.
func (r *restoration) restoreFormer(ctx context.Context, wanted func(*adminv1.SavedFormerArguments) bool) error {
	if r.backup.sums[formerFile] == "" {
		return nil
	}
	data, err := r.backup.read(formerFile)
	if err != nil {
		return err
	}
	var list []*adminv1.SavedFormerArguments
	if err := json.Unmarshal(data, &list); err != nil {
		return damage(formerFile, err)
	}
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(formerInFlight)
	for _, saved := range list {
		if saved == nil || (r.opts.VHost != "" && saved.Vhost != r.opts.VHost) || !wanted(saved) {
			continue
		}
		saved.Vhost = cmp.Or(r.opts.As, saved.Vhost)
		all.Go(func() error {
			_, err := adminv1.NewBackupServiceClient(r.conn).RestoreFormerArguments(ctx, &adminv1.RestoreFormerArgumentsRequest{Saved: saved})
			return err
		})
	}
	switch err := all.Wait(); status.Code(err) {
	case codes.OK:
	case codes.Unimplemented, codes.FailedPrecondition: // the messages matter more
		r.warn("altered queues and exchanges accept only their present arguments: " + status.Convert(err).Message())
	default:
		return fmt.Errorf("the former arguments of altered queues and exchanges: %w", err)
	}
	return nil
}

// selects reports whether s declares the object of saved.
func (s *Selection) selects(saved *adminv1.SavedFormerArguments) bool {
	if saved.Exchange {
		return s.Exchanges[meta.Name{VHost: saved.Vhost, Name: saved.Name}]
	}
	return s.declares(saved.Vhost, saved.Name)
}
