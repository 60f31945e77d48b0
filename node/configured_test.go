package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func withStaticShovel(c *config.Config) {
	c.Links.Shovels = []config.Shovel{{Name: "s", Definition: map[string]any{"src-uri": "amqp://", "src-queue": "hidden", "dest-uri": "amqp://", "dest-queue": "out"}}}
}

func TestStaticShovelIsForAdministrators(t *testing.T) {
	configured(t, withStaticShovel, func(c *three, t *testing.T) {
		guest := *c.node(0).Broker().State().User("guest")
		guest.Tags = []string{"policymaker", "monitoring"}
		c.commit(meta.PutUser{User: guest})
		const one = "parameters/shovel/%2f/s"
		for _, step := range [][4]string{
			{"GET", "parameters", "", "] []"}, {"GET", one, "", "404 Not"}, {"GET", "shovels/vhost/%2f/s", "", "404 Not"},
			{"PUT", one, `{"value": {}}`, "static shovel"}, {"DELETE", one, "", "static shovel"}, {"DELETE", "shovels/vhost/%2f/s", "", "static shovel"},
		} {
			c.failsWith(answerTo(c.HTTPClient(), step[0], "http://"+c.Nodes[0].HTTP()+"/api/"+step[1], step[2]), step[3])
		}
		rpc := adminv1.NewParameterServiceClient(c.node(0).Admin().As(guestOf(c.node(0)), "test"))
		c.failsWith(failure(rpc.GetParameter(t.Context(), &adminv1.GetParameterRequest{Vhost: "/", Component: "shovel", Name: "s"})), "static shovel")
		if list := orPanic(rpc.ListParameters(t.Context(), &adminv1.ListParametersRequest{})); strings.Contains(list.String(), "hidden") {
			t.Errorf("a policymaker sees %v", list)
		}
	})
}

func TestStaticShovelSparesADynamicOne(t *testing.T) {
	configured(t, withStaticShovel, func(c *three, t *testing.T) {
		testmust.Succeed(t, c.putShovelAs(meta.Author{Administrator: true}, "s", `"src-uri": "amqp://"`))
		for _, static := range [][]config.Shovel{c.Nodes[0].Config.Links.Shovels, nil} {
			c.stop(0)
			c.Nodes[0].Config.Links.Shovels = static
			c.start(0)
			s := c.node(0).Broker().State()
			dynamic, renamed := s.Parameter("/", "shovel", "s"), s.Parameter("/", "shovel", "s (static)")
			if dynamic == nil || strings.Contains(string(dynamic.Value), "hidden") || (renamed == nil) != (static == nil) {
				t.Errorf("with %v: got %v and %v", static, dynamic, renamed)
			}
		}
	})
}

func TestRestoreWithAStaticShovelAndAnotherVersion(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backup")
	configured(t, func(c *config.Config) { withStaticShovel(c); c.AMQP.Version = "4.3.0" }, func(c *three, t *testing.T) {
		var warnings []string
		restore := func() error {
			time.Sleep(5 * time.Second)
			return failure(orPanic(backup.Open(dir)).Restore(t.Context(), c.Nodes[0].Admin(), backup.RestoreOptions{Warn: func(w string) { warnings = append(warnings, w) }}))
		}
		time.Sleep(5 * time.Second)
		c.channel(t, 0).send("", "out", nil, "saved")
		orPanic(backup.Create(t.Context(), c.Nodes[0].Admin(), dir, backup.CreateOptions{}))
		c.failsWith(restore(), "it has 2 queues")
		c = &three{testcluster.Start(t, 1, withStaticShovel), t}
		if err := restore(); err != nil || !strings.Contains(fmt.Sprint(warnings), "lose their 32 priorities") {
			t.Fatalf("got %v and the warnings %q", err, warnings)
		}
		ch := c.channel(t, 0)
		ch.send("", "hidden", nil, "new")
		take(t, ch.consume("out", ""), 2)
	})
}

func TestDoctorComparesVersions(t *testing.T) {
	testwait.Long(t)
	configured(t, func(*config.Config) {}, func(c *three, t *testing.T) {
		orPanic(c.Add())
		for want, version := range []string{"4.1.0", "4.3.0"} {
			c.stop(1)
			c.Nodes[1].Config.AMQP.Version = version
			c.start(1)
			time.Sleep(5 * time.Second)
			if r := orPanic(c.Nodes[0].Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"amqp_version"}})); len(r.GetFindings()) != want {
				t.Errorf("with %s: got %v, want %d findings", version, r, want)
			}
		}
	})
}

func TestNewShovelKeyClosesTheWayBack(t *testing.T) {
	upgraded(t, meta.Release04, 1, func(c *three, t *testing.T) {
		for i, key := range []string{``, `, "src-declarations": []`} {
			testmust.Succeed(t, c.putShovelAs(meta.Author{Administrator: true}, "s", `"src-uri": "amqp://"`+key))
			if got, want := c.node(0).Broker().State().OldestReader(), []meta.Release{meta.Release04, meta.Release05}[i]; got != want {
				t.Errorf("with %q the oldest reader is %v, want %v", key, got, want)
			}
		}
	})
}

func TestLastGoodDefinitions(t *testing.T) {
	t.Parallel()
	answers := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		select {
		case body := <-answers:
			fmt.Fprint(w, body)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	answers <- `{"queues": [{"vhost": "/", "name": "q", "durable": false}]}`
	c := &three{testcluster.Start(t, 1, func(c *config.Config) { c.Definitions.URL = server.URL }), t}
	for _, body := range []string{"<html>", `{"error": "maintenance"}`, ""} {
		if c.stop(0); body != "" {
			answers <- body
		}
		if c.start(0); c.node(0).Broker().State().Queue("/", "q") == nil {
			t.Errorf("after the answer %q the transient queue is missing", body)
		}
	}
}
