// Package support writes the archive that an operator sends to support. Package admin decides what
// goes in. This package removes secrets from all of it except profiles, which hold only call stacks.
package support

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Archive is a zip file in memory. Its methods are safe for concurrent use until Close.
type Archive struct {
	mu      sync.Mutex
	data    bytes.Buffer
	zip     *zip.Writer
	missing []string
}

// New returns an empty archive.
func New() *Archive {
	a := &Archive{}
	a.zip = zip.NewWriter(&a.data)
	return a
}

// Lack notes that something is missing, unless err is nil.
func (a *Archive) Lack(name string, err error) {
	if err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.missing = append(a.missing, name+": "+scrubText(status.Convert(err).Message()))
	}
}

func (a *Archive) write(name string, data []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	w, err := a.zip.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err == nil {
		_, err = w.Write(data)
	}
	return err
}

// Add adds a profile as it is, and any other answer of the admin API as JSON. An error may only say
// that the answer is incomplete.
func (a *Archive) Add(name string, answer proto.Message) error {
	if p, ok := answer.(*adminv1.GetProfileResponse); ok {
		return a.write(name, p.GetProfile())
	}
	data, err := protojson.MarshalOptions{UseProtoNames: true, Multiline: true}.Marshal(scrubbed(answer))
	if err == nil {
		err = a.write(name, data)
	}
	if page, ok := answer.(interface{ GetNextPageToken() string }); ok && err == nil && page.GetNextPageToken() != "" {
		err = fmt.Errorf("the list is cut after %d items", paging.MaxSize)
	}
	return err
}

// AddLog adds log lines as text.
func (a *Archive) AddLog(name string, lines []*adminv1.WatchLogsResponse) error {
	var b []byte
	for _, l := range lines {
		l = scrubbed(l)
		b = fmt.Appendf(b, "%s %s %q", l.GetTime().AsTime().Format(time.RFC3339Nano), l.GetLevel(), l.GetMessage())
		for _, attribute := range l.GetAttributes() {
			b = fmt.Appendf(b, " %s=%q", attribute.GetKey(), attribute.GetValue())
		}
		b = append(b, '\n')
	}
	return a.write(name, b)
}

const readme = `This is a support archive of brokerd.

cluster/  status, findings and lists
nodes/    status, settings, recent log lines and profiles (go tool pprof) of each node

It holds the names of users, queues and other objects, routing keys and network addresses.
It holds no messages. ` + mask + ` stands for a value that is or might be a secret.
`

// Close finishes the archive.
func (a *Archive) Close() (*adminv1.CollectSupportResponse, error) {
	text := readme
	if slices.Sort(a.missing); len(a.missing) > 0 {
		text += "\nMissing:\n" + strings.Join(a.missing, "\n") + "\n"
	}
	err := errors.Join(a.write("README.txt", []byte(text)), a.zip.Close())
	return &adminv1.CollectSupportResponse{Archive: a.data.Bytes(), Missing: a.missing}, err
}
