package s3

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/minio/minio-go/v7"
)

const pieceSize = 8 << 20

// reader reads a range of an object, one piece at a time.
type reader struct {
	folder   *folder
	name     string
	at, left int64 // the part of the range that is not fetched yet
	piece    bytes.Buffer
}

func (f *folder) Read(name string, at, size int64) (io.ReadCloser, error) {
	r := &reader{folder: f, name: name, at: at, left: size}
	return io.NopCloser(r), r.fill()
}

func (r *reader) Read(p []byte) (int, error) {
	if err := r.fill(); err != nil {
		return 0, err
	}
	return r.piece.Read(p)
}

// fill fetches the next piece once the last one is read.
func (r *reader) fill() error {
	if r.piece.Len() > 0 || r.left <= 0 {
		return nil
	}
	size := min(r.left, pieceSize)
	if err := r.folder.request("read", r.name, requestTime, func(ctx context.Context) error { return r.fetch(ctx, size) }); err != nil {
		return err
	}
	if r.at, r.left = r.at+size, r.left-size; int64(r.piece.Len()) < size {
		r.left = 0
	}
	return nil
}

func (r *reader) fetch(ctx context.Context, size int64) error {
	var o minio.GetObjectOptions
	if err := o.SetRange(r.at, r.at+size-1); err != nil {
		return err
	}
	body, info, _, err := r.folder.client.GetObject(ctx, r.folder.bucket, r.folder.prefix+r.name, o)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return nil // the object ends before the range
	} else if err != nil {
		return err
	}
	defer body.Close()
	r.piece.Grow(int(min(max(info.Size, 0), size)) + bytes.MinRead)
	if _, err = r.piece.ReadFrom(io.LimitReader(body, size)); err != nil {
		r.piece.Reset()
	}
	return err
}
