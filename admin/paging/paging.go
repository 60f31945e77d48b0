// Package paging reads the paged lists of the admin API. brokerctl, the HTTP API, and nodes that
// query each other use it.
//
// Every list request has the fields page_size and page_token, and every response has
// next_page_token, which is empty on the last page. The package keeps no state and never retries.
package paging

import (
	"context"
	"errors"
	"io"
	"iter"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// MaxSize is the most items that a node returns in one page.
const MaxSize = 10_000

// Request is the request of a list method.
type Request interface {
	proto.Message
	GetPageSize() uint32
	GetPageToken() string
}

// Response is the response of a list method.
type Response interface{ GetNextPageToken() string }

// Method is a list method of a generated client, such as QueueServiceClient.ListQueues.
type Method[Q Request, R Response] = func(context.Context, Q, ...grpc.CallOption) (R, error)

// Local makes a Method of a server's list method.
func Local[Q Request, R Response](list func(context.Context, Q) (R, error)) Method[Q, R] {
	return func(ctx context.Context, request Q, _ ...grpc.CallOption) (R, error) { return list(ctx, request) }
}

// At returns a copy of request that asks for size items, starting at token.
func At[Q Request](request Q, size uint32, token string) Q {
	request = proto.CloneOf(request)
	m := request.ProtoReflect()
	m.Set(m.Descriptor().Fields().ByName("page_size"), protoreflect.ValueOfUint32(size))
	m.Set(m.Descriptor().Fields().ByName("page_token"), protoreflect.ValueOfString(token))
	return request
}

// Pages yields the responses for all pages of a list. An error ends the sequence.
func Pages[Q Request, R Response](ctx context.Context, list Method[Q, R], request Q, opts ...grpc.CallOption) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		for token := ""; ; {
			r, err := list(ctx, At(request, MaxSize, token), opts...)
			if token = r.GetNextPageToken(); !yield(r, err) || err != nil || token == "" {
				return
			}
		}
	}
}

// All returns the items of all pages of a list. items extracts them from a response.
func All[Q Request, R Response, T any](ctx context.Context, list Method[Q, R], request Q, items func(R) []T, opts ...grpc.CallOption) (all []T, _ error) {
	for r, err := range Pages(ctx, list, request, opts...) {
		if err != nil {
			return nil, err
		}
		all = append(all, items(r)...)
	}
	return all, nil
}

// Each passes the messages of a stream to send, until the stream ends or either fails.
func Each[T any](receive func() (*T, error), send func(*T) error) error {
	for {
		m, err := receive()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = send(m)
		}
		if err != nil {
			return err
		}
	}
}
