package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestTypedInput(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	nodes, _ := startNodes(t, "typing")
	n := nodes[0]
	n.csv(t, "queues declare q --durable --argument x-message-ttl=1d --argument x-max-length-bytes=1MB")
	n.says(t, "queues show q", "86400000")
	n.csv(t, "policies set week ^none$ --set max-age=1w")
	n.says(t, "policies list", "7D")
	for body, value := range map[string]string{"text": `:="7"`, "number": "=8", "code": "=007", "price": "=1.50", "version": `:="1.10"`} {
		n.csv(t, "queues publish q "+body+" --persistent --header h"+value)
	}
	for value, body := range map[string]string{"=7": "text", "=8": "number", `:="8"`: "", "=007": "code", "=1.50": "price", "=1.10": "version", "=1.1": ""} {
		n.prints(t, "queues peek q --columns body --header h"+value, body)
	}
	for _, since := range []string{"-1h", "7d", "2001-12-30"} {
		n.says(t, "audit --since "+since, "DeclareQueue")
	}

	for line, reason := range map[string]string{
		"messages|delete|q|--message-id=1|--message-id=2": "takes one value",
		"audit|--kind=purge|--kind=delete":                "takes one value",
		"queues|purge|--name=other|--name=q":              "takes one value",
		"definitions|apply|-|--prune|--vhost=":            "is empty",
		"connections|close|--vhost=/|--of-user=":          "is empty",
		"queues|shrink|typing|--regex=":                   "is empty",
		"backup|verify| s3://bucket/a":                    "space or a quote",
		`backup|verify|"s3://bucket/a"`:                   "space or a quote",
		"queues|purge|\x1b[2J":                            `\x1b[2J`,
	} {
		if r := runWith("", n.here(strings.Split(line+"|--yes", "|"))...); r.code == 0 || !strings.Contains(r.errs, reason) || strings.Contains(r.errs, "\x1b") {
			t.Errorf("%q: exit code %d, %q; want a refusal with %q", line, r.code, r.errs, reason)
		}
	}

	dir := t.TempDir()
	verify := func(cut int) result {
		var b bytes.Buffer
		zipped := gzip.NewWriter(&b)
		archive := tar.NewWriter(zipped)
		testmust.Succeed(t, errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), zipped.Close()))
		return runWith(b.String()[:b.Len()-cut], "backup", "verify", "-")
	}
	for range 2 {
		n.must(t, "backup", "create", filepath.Join(dir, "series"), "--keep", "2")
		if whole, part := verify(0), verify(30); whole.code != 0 || part.code != client.ExitData {
			t.Errorf("a gzipped folder gives %+v, and a part of it %+v", whole, part)
		}
	}
	n.must(t, "backup", "create", filepath.Join(dir, "other"))
	if r := verify(0); !strings.Contains(r.errs, "several backups") {
		t.Errorf("unrelated backups in one archive give %+v", r)
	}
}
