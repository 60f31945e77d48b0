//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

// TestApplications runs the programs of test/clients/apps and examples/spring on three nodes behind
// HAProxy. Each node in turn is upgraded from the last release, killed, and paused, so that each
// fault meets every connection and every leader.
func TestApplications(t *testing.T) {
	appFile(t, "")
	old := goBuild(t, testproc.Checkout(t, releases[strings.LastIndex(releases, ",")+1:]), "brokerd")
	ctl := prepared(brokerctl())
	for _, queueType := range []string{"classic", "quorum"} {
		t.Run(queueType, func(t *testing.T) {
			g, front := startBalanced(t, old, queueType)
			g.nodes[0].led("jms-queue", nil)
			g.nodes[1].led("jms-transaction", nil)
			apps := startApplications(t, front)
			apps.awaitWithin(10*time.Minute, "the start")
			for _, m := range g.nodes {
				control(t, ctl, m, "nodes", "drain", "--yes")
				m.stop()
				m.proc.Program = executable
				m.start()
				g.awaitLinks()
				apps.await("the upgrade of " + m.name)
			}
			control(t, ctl, g.nodes[0], "upgrade", "finish")
			for _, m := range g.nodes {
				m.kill()
				time.Sleep(10 * time.Second) // longer than cluster.node_timeout
				if queueType == "quorum" {
					apps.await("the kill of " + m.name)
				}
				m.start()
				g.awaitLinks()
				apps.await("the return of " + m.name)
			}
			for _, m := range g.nodes {
				m.pause()
				time.Sleep(20 * time.Second)
				m.resume()
				apps.await("the pause of " + m.name)
				if strings.Contains(m.log(0), "a write has not finished") {
					t.Errorf("%s has taken its pause for a hung disk, and dropped its clients", m.name)
				}
			}
			if queueType == "quorum" && strings.Contains(apps.flows["Qpid JMS/queue"].process.Log(0), "detach-forced") {
				t.Error("a JMS consumer of a quorum queue was detached")
			}
			apps.logLosses()
		})
	}
}

// startBalanced starts three nodes with the default timeouts, and returns HAProxy's addresses.
func startBalanced(t *testing.T, program, queueType string) (*group, listeners) {
	g, front := newGroup(t, 3), freeListeners(t)
	var nodes []listeners
	for _, m := range g.nodes {
		m.proc.Program, m.proc.LogFile = program, filepath.Join(t.ArtifactDir(), m.name+".log")
		m.proc.Env = slices.DeleteFunc(m.proc.Env, regexp.MustCompile(`(TIMEOUT|QUEUE_WAIT|LOG_LEVEL)=`).MatchString)
		own := freeListeners(t)
		own["amqp"] = m.addr
		for protocol, address := range own {
			m.set(protocol+".listen", address)
		}
		m.set("stream.advertised_port", portOf(front["stream"]))
		m.set("queue.default_type", queueType)
		nodes = append(nodes, own)
	}
	g.start()
	startHAProxy(t, front, nodes)
	return g, front
}

func startApplications(t *testing.T, front listeners) *applications {
	a := &applications{t, map[string]flow{}, map[string]func() func() error{}}
	url, spring, flower := "amqp://guest:guest@"+front["amqp"], testnet.FreeAddress(t), testnet.FreeAddress(t)
	java := func(class, address string) *testproc.Process {
		return startProgram(t, class, nil, "java", "-cp", appFile(t, "classes")+":"+appFile(t, "lib/*"), class, address)
	}
	a.watch("Qpid JMS", java("Jms", front["amqp"]), []string{"queue", "transaction"}, "topic")
	a.watch("HiveMQ", java("Mqtt", front["mqtt"]), []string{"session"}, "default")
	a.watch("NestJS", startProgram(t, "NestJS", nil, "node", appFile(t, "nest.js"), url), []string{"persistent", "rpc"}, "default")

	a.watch("Spring", startProgram(t, "Spring", nil, "java", "-jar", appFile(t, "spring/target/shop.jar"), "--server.port="+portOf(spring),
		"--spring.rabbitmq.addresses="+front["amqp"], "--spring.rabbitmq.stream.port="+portOf(front["stream"])),
		[]string{"confirm", "retry", "transaction", "rpc", "stream"})
	a.watchURL("Spring's health check", "http://"+spring+"/actuator/health/rabbit", `"UP"`)

	python := appFile(t, "python/bin/python")
	env := []string{"PYTHONPATH=" + *appsDir, "CELERY_BROKER_URL=" + url, "FLOWER_UNAUTHENTICATED_API=true"}
	a.watch("Celery", startProgram(t, "Celery", env, "sh", "-c", `"$0" -m celery_app & "$0" -m celery -A celery_app worker`, python),
		[]string{"confirm"}, "default")
	startProgram(t, "Flower", env, python, "-m", "celery", "-A", "celery_app", "flower", "--address=127.0.0.1", "--port="+portOf(flower),
		"--broker-api=http://guest:guest@"+front["http"]+"/api/")
	a.watchURL("Flower's queue list", "http://"+flower+"/api/queues/length", `"name": "celery"`)
	a.checks["Flower's task count"] = func() func() error {
		counter := regexp.MustCompile(`flower_events_total.*"work".*task-succeeded.*`)
		before := counter.FindString(fetch("http://" + flower + "/metrics"))
		return func() error {
			if now := counter.FindString(fetch("http://" + flower + "/metrics")); now == "" || now == before {
				return fmt.Errorf("stays at %q", now)
			}
			return nil
		}
	}
	return a
}

func (a *applications) watchURL(name, url, want string) {
	check := func() error {
		if got := fetch(url); !strings.Contains(got, want) {
			return fmt.Errorf("answers %.300s, want %s", got, want)
		}
		return nil
	}
	a.checks[name] = func() func() error { return check }
}

// TestSpringExample runs the example's JUnit tests.
func TestSpringExample(t *testing.T) {
	env := []string{"PATH=" + filepath.Dir(executable) + ":" + os.Getenv("PATH"), lightJava}
	out, err := run(t, 10*time.Minute, env, "mvn", "-B", "--offline", "-f", appFile(t, "spring"), "surefire:test")
	if err != nil || !strings.Contains(out, "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0") {
		t.Errorf("%v\n%s", err, out)
	}
}
