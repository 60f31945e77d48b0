package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/brokerd/brokerd/admin/backup"
)

// requestTime bounds one attempt of a request. An upload gets a further uploadTime per MiB.
const (
	requestTime = 2 * time.Minute
	uploadTime  = 10 * time.Second
)

// folder implements backup.Folder.
type folder struct {
	backup.Whole
	ctx    context.Context
	client *store
	bucket string
	prefix string // empty, or ends in a slash
}

func (f *folder) String() string { return strings.TrimSuffix(Scheme+f.bucket+"/"+f.prefix, "/") }

func (f *folder) Sub(name string) backup.Folder {
	sub := &folder{ctx: f.ctx, client: f.client, bucket: f.bucket, prefix: strings.TrimLeft(f.prefix+name+"/", "/")}
	sub.Put = sub.put
	return sub
}

// request calls do, repeats it during an outage, and describes its error.
func (f *folder) request(op, name string, limit time.Duration, do func(context.Context) error) error {
	err := f.client.patiently(f.ctx, limit, do)
	switch {
	case err == nil:
		return nil
	case f.ctx.Err() != nil:
		err = context.Cause(f.ctx)
	case errors.Is(err, fs.ErrNotExist), minio.ToErrorResponse(err).Code == minio.NoSuchKey:
		err = fs.ErrNotExist
	default: // not wrapped: the EOF of a connection must not pass for the end of a file
		err = fmt.Errorf("object storage at %s: %v", f.client.EndpointURL().Host, err)
	}
	return &fs.PathError{Op: op, Path: f.String() + "/" + name, Err: err}
}

func (f *folder) put(name string, data []byte) error {
	sum := md5.Sum(data) // the one checksum that every store verifies
	return f.request("write", name, requestTime+time.Duration(len(data)>>20)*uploadTime, func(ctx context.Context) error {
		_, err := f.client.PutObject(ctx, f.bucket, f.prefix+name, bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(sum[:]), "", minio.PutObjectOptions{DisableContentSha256: true})
		return err
	})
}

// Share copies within the store.
func (f *folder) Share(from backup.Source, name string) bool {
	other, ok := from.(*folder)
	return ok && f.request("copy", name, requestTime, func(ctx context.Context) error {
		copied, err := f.client.CopyObject(ctx, other.bucket, other.prefix+name, f.bucket, f.prefix+name, nil, minio.CopySrcOptions{}, minio.PutObjectOptions{})
		if err == nil && copied.ETag == "" { // S3 can fail after it has sent the status 200
			err = errors.New("the copy has failed")
		}
		return err
	}) == nil
}

// objects lists the folder, with keys that are relative to it. An empty folder does not exist.
func (f *folder) objects(recursive bool) (list []minio.ObjectInfo, err error) {
	err = f.request("list", "", requestTime, func(ctx context.Context) error {
		list = nil
		for o := range f.client.ListObjectsIter(ctx, f.bucket, minio.ListObjectsOptions{Prefix: f.prefix, Recursive: recursive}) {
			if o.Err != nil {
				return o.Err
			}
			if o.Key = strings.TrimPrefix(o.Key, f.prefix); o.Key != "" { // consoles add an object for the folder
				list = append(list, o)
			}
		}
		if len(list) == 0 && ctx.Err() == nil {
			return fs.ErrNotExist
		}
		return ctx.Err() // the iterator ends silently then
	})
	return list, err
}

func (f *folder) List() (names []string, err error) {
	list, err := f.objects(false)
	for _, o := range list {
		names = append(names, strings.TrimSuffix(o.Key, "/"))
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

func (f *folder) Modified() (last time.Time, err error) {
	list, err := f.objects(true)
	for _, o := range list {
		if o.LastModified.After(last) {
			last = o.LastModified
		}
	}
	return last, err
}

func (f *folder) Remove(first string) error {
	list, err := f.objects(true)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if i := slices.IndexFunc(list, func(o minio.ObjectInfo) bool { return o.Key == first }); i > 0 {
		list[0], list[i] = list[i], list[0]
	}
	for _, o := range list {
		failed := f.request("delete", o.Key, requestTime, func(ctx context.Context) error {
			return f.client.RemoveObject(ctx, f.bucket, f.prefix+o.Key, minio.RemoveObjectOptions{})
		})
		if err = cmp.Or(err, failed); failed != nil && (o.Key == first || f.client.down.Load() || f.ctx.Err() != nil) {
			break
		}
	}
	return err
}
