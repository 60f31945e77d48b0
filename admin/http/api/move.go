package api

import (
	"context"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// moveWait is how long a request waits for the messages of a queue to be copied.
const moveWait = 5 * time.Second

// copies runs an operation that copies messages. After moveWait it continues in the background.
func (c *call) copies(do func(context.Context) error) (any, error) {
	a, done := c.api, make(chan error, 1)
	a.errand.Go(func() { done <- do(a.life) }) // the admin API logs a failure
	select {
	case err := <-done:
		return nil, missing(err)
	case <-time.After(moveWait):
		return nil, nil
	}
}

func moveQueue(c *call) (any, error) {
	f := c.fields("node")
	node := f.text("node")
	if f.err != nil {
		return nil, f.err
	}
	queues, r := adminv1.NewQueueServiceClient(c.admin), &adminv1.MoveQueueRequest{Vhost: c.params["vhost"], Name: c.params["name"], Node: node}
	return c.copies(func(ctx context.Context) error {
		_, err := queues.MoveQueue(ctx, r)
		return err
	})
}

func convertQueue(c *call) (any, error) {
	queues := adminv1.NewQueueServiceClient(c.admin)
	return c.convert(func(ctx context.Context, vhost, name, kind string) error {
		_, err := queues.ConvertQueue(ctx, &adminv1.ConvertQueueRequest{Vhost: vhost, Name: name, Type: kind})
		return err
	})
}

// convertExchange gives the stores of an exchange another type.
func convertExchange(c *call) (any, error) {
	exchanges := adminv1.NewExchangeServiceClient(c.admin)
	return c.convert(func(ctx context.Context, vhost, name, kind string) error {
		_, err := exchanges.ConvertExchange(ctx, &adminv1.ConvertExchangeRequest{Vhost: vhost, Name: name, Type: kind})
		return err
	})
}

// convert calls do with the object of the path and the type in the body.
func (c *call) convert(do func(ctx context.Context, vhost, name, kind string) error) (any, error) {
	f := c.fields("type")
	kind := f.text("type")
	if f.err != nil {
		return nil, f.err
	}
	vhost, name := c.params["vhost"], c.params["name"]
	return c.copies(func(ctx context.Context) error { return do(ctx, vhost, name, kind) })
}
