//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/test/kit/testdir"
)

// TestCheckFiles checks configurations that name files: what a node would not start with is not
// valid.
func TestCheckFiles(t *testing.T) {
	t.Parallel()
	dir := testdir.New(t)
	made, err := certs.Create(certs.Request{Dir: dir, Nodes: []string{"n1"}, Hosts: []string{"localhost"}, Valid: 24 * 3600e9})
	if err != nil {
		t.Fatal(err)
	}
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	cert, key, ca := made.Nodes[0].Cert, made.Nodes[0].Key, made.CA
	none := filepath.Join(dir, "none.pem")
	good := write("good.json", `{"vhosts": [{"name": "/"}], "queues": [{"name": "q", "vhost": "/", "durable": true, "auto_delete": false, "arguments": {}}]}`)
	bad := write("bad.json", `{"queues": [{"name": 7}]}`)
	q := strconv.Quote // as YAML wants it
	for _, c := range []struct{ name, file, want string }{
		{"all there", "amqp: {tls: {listen: ['127.0.0.1:5671'], cert: CERT, key: KEY}}\nadmin: {tls: {cert: CERT, key: KEY, client_ca: CA}}\n" +
			"cluster: {tls: {cert: CERT, key: KEY, ca: CA}}\ndefinitions: {load: " + q(good) + "}", ""},
		{"no certificate of AMQP", "amqp: {tls: {listen: ['127.0.0.1:5671'], cert: NONE, key: KEY}}", "amqp.tls.cert"},
		{"key of another certificate", "amqp: {tls: {listen: ['127.0.0.1:5671'], cert: CA, key: KEY}}", "amqp.tls"},
		{"no certificate of the admin API", "admin: {tls: {cert: CERT, key: NONE}}", "admin.tls.key"},
		{"no authority of the cluster", "cluster: {tls: {cert: CERT, key: KEY, ca: NONE}}", "cluster.tls.ca"},
		{"half of the cluster's files", "cluster: {tls: {cert: CERT}}", "cluster.tls.ca is empty"},
		{"no definitions", "definitions: {load: NONE}", "definitions.load"},
		{"wrong definitions", "definitions: {load: " + q(bad) + "}", "bad.json"},
		{"members for a node alone", "cluster: {listen: '', join: ['a:7672']}", "cluster.listen is empty"},
		{"a file for the data", "data_dir: " + good, "is not a directory"},
		{"data of something else", "data_dir: " + dir, "is not brokerd's"},
		{"address of another machine", "amqp: {listen: ['192.0.2.1:5672']}", `amqp.listen = "192.0.2.1:5672" cannot be used on this machine`},
		{"one port twice", "amqp: {listen: [':5672', '127.0.0.1:5672']}", "has this port, too"},
	} {
		content := strings.NewReplacer("CERT", q(cert), "KEY", q(key), "CA", q(ca), "NONE", q(none)).Replace(c.file)
		stdout, stderr, code := finish(t, command("config", "check", "--config", write("brokerd.yaml", content)))
		switch {
		case c.want == "" && (code != 0 || stdout != "configuration is valid\n"):
			t.Errorf("%s: exit code %d, %s", c.name, code, stderr)
		case c.want != "" && (code != exitBadConfig || !strings.Contains(stderr, c.want) || stdout != ""):
			t.Errorf("%s: exit code %d, %s%s; want %d and %q", c.name, code, stdout, stderr, exitBadConfig, c.want)
		}
	}
}
