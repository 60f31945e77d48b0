package management

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Another brokerd plays RabbitMQ here. The tests with real ones are in test/e2e.
func TestMigrationOverTLS(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	files, err := certs.Create(certs.Request{Dir: t.TempDir(), Nodes: []string{"old"}, Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	must(t, err)
	ca, err := os.ReadFile(files.CA)
	must(t, err)
	old := start(t, func(c *config.Config) {
		c.HTTP.Listen, c.HTTP.Cert, c.HTTP.Key = "127.0.0.1:0", files.Nodes[0].Cert, files.Nodes[0].Key
		c.AMQP.TLS.Listen, c.AMQP.TLS.Cert, c.AMQP.TLS.Key = []string{"127.0.0.1:0"}, c.HTTP.Cert, c.HTTP.Key
	})
	r := start(t, func(c *config.Config) { c.HTTP.Listen = "127.0.0.1:0" })
	ctx, migrations := t.Context(), adminv1.NewMigrationServiceClient(r.local)
	from := "https://guest:guest@" + old.node.HTTPAddr()
	for want, o := range map[string]*adminv1.MigrationOptions{
		"unknown authority":     {From: from},
		"check the password":    {From: "https://guest:wrong@" + old.node.HTTPAddr(), Ca: string(ca)},
		"has no 'missing'":      {From: from, Ca: string(ca), Vhosts: []string{"missing"}},
		"leads to this cluster": {From: "http://guest:guest@" + r.node.HTTPAddr()},
	} {
		if _, err := migrations.StartMigration(ctx, &adminv1.StartMigrationRequest{Migration: o}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	_, err = migrations.StartMigration(ctx, &adminv1.StartMigrationRequest{Migration: &adminv1.MigrationOptions{From: from, Ca: string(ca)}})
	must(t, err)
	_, _, err = r.node.Broker().Admin().DeclareQueue(ctx, "/", cluster.QueueSpec{Name: "new", Durable: true})
	must(t, err)
	testwait.Until(t, "the queue is copied", func() bool { return old.node.Broker().State().Queue("/", "new") != nil })
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	testwait.Until(t, "the metrics show the migration", func() bool {
		response, err := client.Get("http://" + r.node.HTTPAddr() + "/metrics")
		must(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		return err == nil && strings.Contains(string(text), "\nbrokerd_migration_clients_left 0\n")
	})

	old.stop()
	ended, err := migrations.EndMigration(ctx, &adminv1.EndMigrationRequest{Abort: true, Force: true})
	if !strings.Contains(fmt.Sprint(ended.GetWarnings()), "by hand") {
		t.Errorf("forced abort: %v, %v; want a warning about the user that is left", ended, err)
	}
	if _, err := migrations.EndMigration(ctx, &adminv1.EndMigrationRequest{}); err == nil {
		t.Error("an aborted migration can be finished")
	}
}
