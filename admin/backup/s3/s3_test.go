package s3

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/backup"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// These tests cover failures that a real store does not show on demand. deploy/kubernetes has the rest.
func serve(t *testing.T, handler http.HandlerFunc) backup.Folder {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL)
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION"} {
		t.Setenv(name, "test")
	}
	f, err := Open(t.Context(), "s3://bucket")
	testmust.Succeed(t, err)
	return f
}

func TestAnswerBreaksOff(t *testing.T) {
	var breaks atomic.Int32
	f := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", "4")
		if _, _ = io.WriteString(w, "ab"); breaks.Add(-1) < 0 {
			_, _ = io.WriteString(w, "cd")
		}
	})
	breaks.Store(bodyAttempts - 1)
	r, err := f.Read("file", 0, 100)
	testmust.Succeed(t, err)
	if got, err := io.ReadAll(r); string(got) != "abcd" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
	breaks.Store(bodyAttempts)
	if _, err := f.Read("file", 0, 100); !errors.As(err, new(*fs.PathError)) || errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v, want an error that does not look like a short file", err)
	}
}

func TestFailureIsNoSuccess(t *testing.T) {
	f := serve(t, func(w http.ResponseWriter, r *http.Request) {
		answer := "<Error><Code>AccessDenied</Code></Error>" // for a copy, with the status 200
		if r.URL.Query().Get("prefix") != "" {
			w.WriteHeader(http.StatusForbidden)
		} else if r.Method == http.MethodGet {
			answer = "<ListBucketResult><CommonPrefixes><Prefix>20200101T000000Z/</Prefix></CommonPrefixes></ListBucketResult>"
		}
		_, _ = io.WriteString(w, answer)
	})
	if names, err := f.List(); len(names) != 1 || err != nil {
		t.Fatalf("listed %q, %v", names, err)
	}
	if _, err := backup.OpenSeries(f); err == nil {
		t.Error("a backup that cannot be listed passes for unfinished")
	}
	if f.Sub("next").Share(f, "file") {
		t.Error("a copy that has failed counts")
	}
}
