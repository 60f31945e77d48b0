package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmanual"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// site is a cluster of one node, whose admin listener has TLS and outlasts restarts.
type site struct {
	*testcluster.Node
	t *testing.T
}

// startSites also returns a directory with their authority, ca.pem.
func startSites(t *testing.T) (east, west site, dir string) {
	dir = t.TempDir()
	if r := runWith("", "certs", "create", "--out", dir, "--node", "node", "--host", "127.0.0.1"); r.code != 0 {
		t.Fatal(r.errs)
	}
	listen := func(c *config.Config) {
		c.HTTP.Listen = testnet.FreeAddress(t)
		c.Admin.Listen, c.Admin.Cert, c.Admin.Key = testnet.FreeAddress(t), filepath.Join(dir, "node.pem"), filepath.Join(dir, "node-key.pem")
	}
	return site{testcluster.StartOne(t, listen), t}, site{testcluster.StartOne(t, listen), t}, dir
}

func (s site) run(line string) result {
	return runWith("", append(strings.Fields(line), "--data-dir", s.Config.DataDir)...)
}

// expect checks a command's exit code, and that its output matches want.
func (s site) expect(line string, code int, want string) {
	s.t.Helper()
	if r := s.run(line); r.code != code || !regexp.MustCompile(want).MatchString(r.out+r.errs) {
		s.t.Fatalf("%s: exit code %d, want %d and %q in\n%s%s", line, r.code, code, want, r.out, r.errs)
	}
}

func (s site) await(line, want string) {
	s.t.Helper()
	testwait.Until(s.t, line+" shows "+want, func() bool { return regexp.MustCompile(want).MatchString(s.run(line).out) })
}

// get returns the status and the body of an HTTP request. Health checks get no login.
func (s site) get(path string) string {
	s.t.Helper()
	request, err := http.NewRequestWithContext(s.t.Context(), "GET", "http://"+s.HTTP()+path, nil)
	testmust.Succeed(s.t, err)
	if request.Close = true; !strings.Contains(path, "/health/") {
		request.SetBasicAuth("guest", "guest")
	}
	r, err := http.DefaultClient.Do(request)
	testmust.Succeed(s.t, err)
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	testmust.Succeed(s.t, err)
	return fmt.Sprintf("%d %s", r.StatusCode, body)
}

// shows checks all places that tell the role.
func (s site) shows(role string, readiness int) {
	s.t.Helper()
	s.expect("status", 0, "cluster_role: +"+role)
	s.expect("cluster status -o json", 0, `"cluster_role": "`+role)
	s.expect("standby status -o csv", 0, "^role,.*\n"+role+",")
	s.expect("health", 0, "")
	wants := map[string]string{"/metrics": `brokerd_standby_role{role="` + role + `"} 1`, "/api/brokerd/standby": `200 {"role":"` + role}
	for _, path := range []string{"/health/ready", "/api/health/checks/is-in-service", "/api/health/checks/ready-to-serve-clients"} {
		wants[path], wants[path+"?standby=ok"] = fmt.Sprint(readiness, " {"), "200 {"
	}
	for path, want := range wants {
		if got := s.get(path); !strings.Contains(got, want) {
			s.t.Errorf("%s of a %s: got %.300s, want %s", path, role, got, want)
		}
	}
}

func TestStandbyCommands(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	east, west, dir := startSites(t)
	if all := west.run("status").out + west.run("cluster status").out + west.get("/metrics"); regexp.MustCompile("cluster_role|brokerd_standby").MatchString(all) {
		t.Errorf("a cluster without a partner shows a role:\n%s", all)
	}
	follow := fmt.Sprintf("standby follow grpcs://guest:guest@%s --primary-ca %s/ca.pem", east.Config.Admin.Listen, dir)
	west.expect("standby status -o yaml", 0, "role: none")
	west.expect("standby status --max-lag 1h", 1, "its role is none")
	west.expect("standby status --wait 1s", client.ExitUsage, "needs --max-lag")
	west.expect("standby promote", client.ExitUsage, "--force")
	west.expect("standby switchover", client.ExitData, "")
	west.expect(strings.Replace(follow, ":guest", "", 1), client.ExitUsage, "BROKERCTL_PRIMARY_PASSWORD")
	west.expect(follow+" --primary-password-file -", client.ExitUsage, "use one")

	// None of this is a finding on a standby.
	east.expect("exchanges declare passing --type fanout --durable=false", 0, "")
	east.expect("queues declare orders --argument x-dead-letter-exchange=passing", 0, "")
	east.expect("queues publish orders socks --persistent", 0, "")
	east.expect(`parameters set shovel mover {"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}`, 0, "")
	west.expect(follow+" --if-unpaired", 0, "follows grpcs://guest@")
	west.expect("standby status --max-lag 1h --wait 1m", 0, "complete_until: +2")
	west.expect("standby status --max-lag 0s", 1, "behind")
	east.shows("primary", 200)
	west.shows("standby", 503)
	west.await("queues list --columns name,messages", "orders +1")
	east.await("doctor", "queues_without_consumers")
	if all := west.run("doctor -o json").out + west.get("/api/brokerd/attention"); regexp.MustCompile(`orders|mover|new clients`).MatchString(all) {
		t.Errorf("a healthy standby has findings:\n%s", all)
	}
	if strings.Contains(west.get("/metrics"), "brokerd_link_up{") {
		t.Error("a standby reports links, which would raise an alert")
	}
	east.expect("standby switchover", 0, "run this command on the standby")
	east.expect("queues declare scratch --durable=false", 0, "")
	east.expect("queues publish scratch note", 0, "")
	west.expect("standby switchover -o json", 0, `(?s)"changed": true.*left out: queue 'scratch' in vhost '/', with 1 messages`)
	west.expect("losses", 0, `scratch.*left-out`)
	west.expect(follow+" --if-unpaired", 0, "nothing was changed.*primary")
	east.expect("standby status --max-lag 1h --wait 1m", 0, "role: +standby")
	east.expect("standby hand-back --discard", client.ExitUsage, "--yes")
	west.expect("standby hand-back", client.ExitData, "runs on a standby")

	testmust.Succeed(t, east.Stop())
	west.expect("standby switchover", client.ExitFailure, "(?s)has the role primary.*the other cluster could not be checked")
	west.expect("queues publish orders shoes --persistent", 0, "")
	west.expect("vhosts create late", 0, "")
	testmust.Succeed(t, west.Stop())
	testmust.Succeed(t, east.Start())
	east.await("doctor", "the standby does not follow")
	east.expect("standby promote --force", 0, `(?s)primary now.*confirmed from 2\S+ on may be missing.*standby rescue`)
	east.expect("standby promote --force", 0, `(?s)Nothing was changed.*may be missing`)
	east.await("doctor", "have not been rescued")
	testmust.Succeed(t, west.Start())
	west.await("doctor", "superseded, and may hold")
	west.shows("superseded", 503)
	west.expect("standby follow", client.ExitData, "rescue")
	west.expect("standby rescue", 0, `(?s)Handed over [1-9].*late.*standby follow`)
	east.expect("queues peek orders", 0, "shoes")
	east.expect("standby detach --yes", 0, "no standby")
	east.expect("standby status", 0, "role: +none")
}

// TestStandbyManual types the guide into two clusters, and causes the events of its headings.
func TestStandbyManual(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	east, west, dir := startSites(t)
	testmust.Succeed(t, os.WriteFile(filepath.Join(dir, "secret"), []byte("p@ss/word\n"), 0o600))
	page := strings.NewReplacer("\\\n", "", "east1,east2,east3", east.Config.Admin.Listen, "west1,west2,west3", west.Config.Admin.Listen,
		" secret", " "+dir+"/secret", " ca.pem", " "+dir+"/ca.pem").Replace(testmanual.Pages(t, checkout())["docs/standby.md"])
	command := regexp.MustCompile(`^    (until )?brokerctl ([^|;]*)(?:\| grep (\w+))?`)
	var guide string // the staging site also runs the sections that need machines
	for _, heading := range []string{"Pair the clusters", "Drill: switch over and back", "When the primary has lost data",
		"When the primary is lost", "When it returns"} {
		_, rest, found := strings.Cut(page, "## "+heading+"\n")
		if !found {
			t.Fatalf("the guide has no section %q", heading)
		}
		section, _, _ := strings.Cut(rest, "\n#")
		guide += "## " + heading + "\n" + section
	}
	var at site
	for line := range strings.SplitSeq(guide, "\n") {
		switch m := command.FindStringSubmatch(line); {
		case line == "    # on east":
			at = east
		case line == "    # on west":
			at = west
		case line == "## When the primary is lost":
			testmust.Succeed(t, east.Stop())
		case line == "## When it returns":
			testmust.Succeed(t, east.Start())
		case m != nil && m[1] != "":
			at.await(m[2], m[3])
		case m != nil:
			at.expect(m[2], 0, m[3])
		case strings.HasPrefix(line, "    "):
			t.Fatalf("cannot run %q", line)
		}
	}
	east.shows("primary", 200)
	west.shows("standby", 503)
}
