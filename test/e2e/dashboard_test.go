//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestDashboardAnswers has a Prometheus scrape a node that is used, and wants a number for every
// query of the dashboard.
func TestDashboardAnswers(t *testing.T) {
	t.Parallel()
	prometheus, err := exec.LookPath("prometheus")
	if err != nil {
		missing(t, "prometheus is not installed: %v", err)
	}
	scraped := testnet.FreeAddress(t)
	b := newBroker(t, "--http-listen", scraped)
	cert, key := newAuthority(t, t.TempDir(), "dashboard").issue("broker")
	b.set("amqp.tls.cert", cert)
	b.set("amqp.tls.key", key)
	b.set("amqp.tls.listen", testnet.FreeAddress(t))
	b.start()
	conn, err := amqp.Dial(b.url())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare("used", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}

	dir, address := t.TempDir(), testnet.FreeAddress(t)
	config := filepath.Join(dir, "prometheus.yml")
	text := fmt.Sprintf("scrape_configs: [{job_name: brokerd, scrape_interval: 1s, static_configs: [{targets: [%q]}]}]", scraped)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	server := exec.CommandContext(t.Context(), prometheus, "--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", address)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})

	waiting := dashboardQueries(t)
	testwait.Within(t, 2*patience, "numbers for all queries", func() bool {
		if err := ch.Publish("", "used", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("one")}); err != nil {
			t.Fatal(err)
		}
		if _, _, err := ch.Get("used", true); err != nil {
			t.Fatal(err)
		}
		for query := range waiting {
			if answers(address, query) {
				delete(waiting, query)
			}
		}
		return len(waiting) == 0
	})
	for query, panel := range waiting {
		t.Errorf("%s: no answer to %s", panel, query)
	}
}

// dashboardQueries returns the panels of the dashboard by what they ask.
func dashboardQueries(t *testing.T) map[string]string {
	t.Helper()
	data, err := os.ReadFile("../../deploy/grafana/brokerd.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(data, &dashboard); err != nil {
		t.Fatal(err)
	}
	queries := make(map[string]string)
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			queries[strings.NewReplacer("$job", ".*", "$__rate_interval", "10s").Replace(target.Expr)] = p.Title
		}
	}
	if len(queries) < 20 {
		t.Fatalf("only %d queries", len(queries))
	}
	return queries
}

// answers reports whether Prometheus has a number for a query.
func answers(address, query string) bool {
	r, err := http.Get("http://" + address + "/api/v1/query?query=" + url.QueryEscape(query))
	if err != nil {
		return false // it has only begun
	}
	defer r.Body.Close()
	var answer struct {
		Data struct {
			Result []struct{ Value [2]any }
		}
	}
	return json.NewDecoder(r.Body).Decode(&answer) == nil && len(answer.Data.Result) > 0
}
