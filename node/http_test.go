package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/internal/certs"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// startNode starts a node that serves HTTP; edit may be nil.
func startNode(t testing.TB, edit func(*config.Config)) *Node {
	t.Helper()
	return testcluster.StartOne(t, func(cfg *config.Config) {
		if cfg.HTTP.Listen = "127.0.0.1:0"; edit != nil {
			edit(cfg)
		}
	}).Node()
}

// get returns the code and body of an answer.
func get(t testing.TB, n *Node, path, user, password string) (int, string) {
	t.Helper()
	return request(t, n, "GET", path, "", user, password)
}

func request(t testing.TB, n *Node, method, path, body, user, password string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.HTTPAddr()+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if user != "" {
		r.SetBasicAuth(user, password)
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: memnet.DialContext}}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func dial(t testing.TB, url string, config amqp.Config) *amqp.Connection {
	t.Helper()
	c, err := memnet.DialAMQP(url, config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestHTTP(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	if code, body := get(t, n, "/health/ready", "", ""); code != 200 {
		t.Errorf("ready: %d %s", code, body)
	}
	ch, err := dial(t, "amqp://guest:guest@"+n.Addrs()[0], amqp.Config{}).Channel()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare("q", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := ch.PublishWithContext(t.Context(), "", "q", true, false, amqp.Publishing{}); err != nil {
			t.Fatal(err)
		}
	}
	testwait.Until(t, "three messages in the queue", func() bool {
		_, text := get(t, n, "/metrics/per-object?vhost=%2F&queue=q", "", "")
		return strings.Contains(text, `rabbitmq_queue_messages_ready{queue="q",vhost="/"} 3`)
	})
	_, text := get(t, n, "/metrics", "", "")
	for _, line := range []string{"brokerd_ready 1", "brokerd_connections 1", "rabbitmq_queues 1", "brokerd_messages_received_total 3",
		"brokerd_queues_created_total 1", "brokerd_metadata_has_leader 1", "brokerd_alarm_disk 0", "brokerd_cluster_vhosts 1"} {
		if !strings.Contains(text, "\n"+line+"\n") {
			t.Errorf("no line %q", line)
		}
	}
	if _, err := n.Broker().Admin().PutUser(t.Context(), "plain", cluster.Secret{Password: "plain"}, []string{"monitoring"}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		user, password string
		code           int
	}{{"", "", 401}, {"guest", "guest", 200}, {"plain", "plain", 401}} {
		if code, body := get(t, n, "/debug/pprof/cmdline", c.user, c.password); code != c.code {
			t.Errorf("profiles as %q: %d %s, want %d", c.user, code, body, c.code)
		}
	}
	n.SeemShort(true)
	if got := n.NotReady(); got != "" {
		t.Errorf("alarms keep consumers away: %q", got)
	}
	n.SeemShort(false)
	n.SeemStopping()
	if code, body := get(t, n, "/health/ready", "", ""); code != 503 || !strings.Contains(body, "the node is stopping") {
		t.Errorf("stopping: %d %s", code, body)
	}
	if _, text := get(t, n, "/metrics", "", ""); strings.Contains(text, "brokerd_") {
		t.Error("a node that stops shows figures")
	}
}

func TestHTTPPortInUse(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	cfg := testnode.Config(t.TempDir())
	cfg.HTTP.Listen = l.Addr().String()
	if _, err := Start(t.Context(), cfg, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "http.listen: another process listens on") {
		t.Errorf("got %v", err)
	}
}

// TestClusterCertificateIsShown makes sure that administrators see the certificate for other nodes
// before it runs out.
func TestClusterCertificateIsShown(t *testing.T) {
	t.Parallel()
	c, err := certs.Create(certs.Request{Dir: t.TempDir(), Nodes: []string{"one"}, Valid: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	n := startNode(t, func(cfg *config.Config) {
		cfg.Cluster.TLS = config.ClusterTLS{CA: c.CA, Cert: c.Nodes[0].Cert, Key: c.Nodes[0].Key}
	})
	shown := n.Host().Certificates()
	if len(shown) != 1 || shown[0].Section != "cluster.tls" || shown[0].Subject != "CN=one" || time.Until(shown[0].Expires) > time.Hour {
		t.Errorf("certificates: %+v", shown)
	}
}

// TestDiskAlarmComesFirst blocks publishers before the store has to refuse their messages, however
// little store.min_free is.
func TestDiskAlarmComesFirst(t *testing.T) {
	t.Parallel()
	for set, want := range map[int64]int64{0: 0, 1 << 20: 64 << 20, 100 << 20: 100 << 20} {
		n := startNode(t, func(cfg *config.Config) { cfg.Store.MinFree = set })
		if got := n.Host().Usage().DiskMin; got != want {
			t.Errorf("store.min_free %d: publishers are blocked below %d, want %d", set, got, want)
		}
	}
}

// TestTLSReload exchanges the files of a node that serves TLS to a client, which stays.
func TestTLSReload(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	dir := t.TempDir()
	made := func(name string) *certs.Created {
		c, err := certs.Create(certs.Request{Dir: filepath.Join(dir, name), Nodes: []string{name}, Clients: []string{"guest"},
			Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	put := func(from, to string) {
		b, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, to), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	one, two := made("one"), made("two")
	serve := func(c *certs.Created) {
		put(c.CA, "ca")
		put(c.Nodes[0].Cert, "cert")
		put(c.Nodes[0].Key, "key")
	}
	serve(one)
	n := startNode(t, func(c *config.Config) {
		c.AMQP.TLS = config.TLS{Listen: []string{"127.0.0.1:0"}, UserFrom: "cn", ServerTLS: config.ServerTLS{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"),
			CA: filepath.Join(dir, "ca"), ClientCerts: config.ClientCertsRequire, MinVersion: "1.3"}}
	})
	connect := func(c *certs.Created) (*amqp.Connection, error) {
		ca, err := os.ReadFile(c.CA)
		if err != nil {
			return nil, err
		}
		pair, err := tls.LoadX509KeyPair(c.Clients[0].Cert, c.Clients[0].Key)
		if err != nil {
			return nil, err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(ca)
		return amqp.DialConfig("amqps://"+n.TLSAddrs()[0], amqp.Config{SASL: []amqp.Authentication{&amqp.ExternalAuth{}},
			TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}})
	}
	first, err := connect(one)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if _, text := get(t, n, "/metrics", "", ""); !strings.Contains(text, "\nbrokerd_tls_certificate_expiry_timestamp_seconds ") {
		t.Error("no metric of the certificate's end")
	}
	serve(two)
	testwait.Until(t, "serving the second certificate", func() bool {
		c, err := connect(two)
		if err != nil {
			return false
		}
		return c.Close() == nil
	})
	if _, err := connect(one); err == nil {
		t.Error("a certificate of the first authority is still accepted")
	}
	ch, err := first.Channel()
	if err != nil {
		t.Fatalf("the connection from before: %v", err)
	}
	if _, err := ch.QueueDeclare("", false, true, true, false, nil); err != nil {
		t.Error(err)
	}
}

// BenchmarkSnapshot measures the figures of a node with 10,000 queues.
func BenchmarkSnapshot(b *testing.B) {
	n := startNode(b, func(c *config.Config) { c.Log.Level = slog.LevelError })
	a, err := n.Broker().Open(guestOf(n), "/", 1)
	if err != nil {
		b.Fatal(err)
	}
	defer a.Close()
	const queues = 10_000
	errs := make(chan error, 50)
	for worker := range cap(errs) {
		go func() {
			for i := worker; i < queues; i += cap(errs) {
				if _, err := a.DeclareQueue(cluster.QueueSpec{Name: fmt.Sprintf("q%d", i), Arguments: wire.Table{}}); err != nil {
					errs <- err
					return
				}
			}
			errs <- nil
		}()
	}
	for range cap(errs) {
		if err := <-errs; err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		if s := n.Snapshot(); s.Queues.Queues != queues {
			b.Fatalf("%d queues", s.Queues.Queues)
		}
	}
}
