package s3

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/brokerd/brokerd/admin/backup"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// inMemory is a transport without sockets, which works on fake time.
type inMemory http.HandlerFunc

func (h inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	answer := w.Result()
	if answer.ContentLength > int64(w.Body.Len()) {
		answer.Body = io.NopCloser(io.MultiReader(answer.Body, iotest.ErrReader(io.ErrUnexpectedEOF)))
	}
	return answer, nil
}

// These tests cover failures that a real store does not show on demand. deploy/kubernetes has the rest.
func serve(t *testing.T, handler inMemory) backup.Folder {
	client, err := minio.NewCore("127.0.0.1", &minio.Options{Transport: handler, Region: "test", MaxRetries: libraryAttempts})
	testmust.Succeed(t, err)
	return (&folder{ctx: t.Context(), client: &store{Core: client}, bucket: "bucket"}).Sub("")
}

func TestAnswerBreaksOff(t *testing.T) { synctest.Test(t, answerBreaksOff) }

func answerBreaksOff(t *testing.T) {
	var breaks atomic.Int32
	f := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", "4")
		if _, _ = io.WriteString(w, "ab"); breaks.Add(-1) < 0 {
			_, _ = io.WriteString(w, "cd")
		}
	})
	breaks.Store(5)
	r, err := f.Read("file", 0, 100)
	testmust.Succeed(t, err)
	if got, err := io.ReadAll(r); string(got) != "abcd" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
	breaks.Store(1000)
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

func TestOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var until time.Time
		var code int
		f := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			if time.Now().Before(until) {
				w.WriteHeader(code)
			}
		})
		for _, c := range []struct {
			name         string
			code         int
			lasts, takes time.Duration
			fails        bool
		}{
			{"a refusal", http.StatusForbidden, time.Hour, time.Second, true},
			{"a short outage", http.StatusServiceUnavailable, 50 * time.Second, time.Minute, false},
			{"a long outage", http.StatusServiceUnavailable, time.Hour, 70 * time.Second, true},
			{"the cleanup after it", http.StatusServiceUnavailable, time.Hour, time.Second, true},
			{"its end", 0, 0, 0, false},
			{"throttling", http.StatusTooManyRequests, 20 * time.Second, 30 * time.Second, false},
		} {
			began := time.Now()
			until, code = began.Add(c.lasts), c.code
			if err := f.Seal("file", []byte("x")); (err != nil) != c.fails || time.Since(began) > c.takes {
				t.Errorf("%s: %v after %v", c.name, err, time.Since(began))
			}
		}
	})
}

func TestRemoveGoesPastLockedObject(t *testing.T) {
	for locked, want := range map[string][]string{"a": {"sums", "b"}, "sums": nil} {
		var deleted []string
		err := serve(t, func(w http.ResponseWriter, r *http.Request) {
			switch name := path.Base(r.URL.Path); {
			case r.Method == http.MethodGet:
				const item = "<Contents><Key>%s</Key></Contents>"
				fmt.Fprintf(w, "<ListBucketResult>"+item+item+item+"</ListBucketResult>", "b", "a", "sums")
			case name == locked:
				w.WriteHeader(http.StatusForbidden)
			default:
				deleted = append(deleted, name)
				w.WriteHeader(http.StatusNoContent)
			}
		}).Remove("sums")
		if err == nil || !slices.Equal(deleted, want) {
			t.Errorf("with %s locked: deleted %q, %v; want %q and an error", locked, deleted, err, want)
		}
	}
}

// TestEndpoint sends no request.
func TestEndpoint(t *testing.T) {
	const config = `[default]
endpoint_url = http://127.0.0.1:1
[profile named]
endpoint_url = http://127.0.0.1:2
[profile specific]
endpoint_url = http://127.0.0.1:2
services = own
[services own]
s3 =
  endpoint_url = http://127.0.0.1:3
sqs =
  endpoint_url = http://127.0.0.1:9
[profile dangling]
services = missing
`
	dir := t.TempDir()
	for name, content := range map[string]string{"config": config, "keys": "[keys]\nendpoint_url = http://127.0.0.1:4", "bad": "[default"} {
		testmust.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	for setting, want := range map[string]string{
		"PROFILE=": "127.0.0.1:1", "PROFILE=named": "127.0.0.1:2", "PROFILE=specific": "127.0.0.1:3", "PROFILE=keys": "127.0.0.1:4",
		"ENDPOINT_URL=http://127.0.0.1:5": "127.0.0.1:5", "PROFILE=dangling": "", "CONFIG_FILE=" + dir + "/bad": "",
	} {
		for _, s := range []string{"ENDPOINT_URL_S3=", "ENDPOINT_URL=", "PROFILE=", "IGNORE_CONFIGURED_ENDPOINT_URLS=", "ACCESS_KEY_ID=test",
			"SECRET_ACCESS_KEY=test", "CONFIG_FILE=" + dir + "/config", "SHARED_CREDENTIALS_FILE=" + dir + "/keys", setting} {
			name, value, _ := strings.Cut(s, "=")
			t.Setenv("AWS_"+name, value)
		}
		got := ""
		client, err := connect()
		if err == nil {
			got = client.EndpointURL().Host
		}
		if got != want {
			t.Errorf("with %s: got %q, %v; want %q", setting, got, err, want)
		}
	}
}
