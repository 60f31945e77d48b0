//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var findAmqplib = nodeWith("amqplib@2.4.6")

// javaClient is where Debian has RabbitMQ's client for Java and what that needs.
const javaClient = "/usr/share/java/amqp-client.jar:/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-nop.jar"

// library is a client library. Its programs in test/clients are NAME_scenario, which speaks to one
// node, and for most NAME_worker, which is given the addresses of several.
type library struct {
	name, extension string
	packages        string // what Debian calls it and what it needs
	worker          bool   // there is a NAME_worker
	blocked         bool   // it shows connection.blocked, which the scenario of that name is about
	find            finder
}

// finder makes the command that runs a program, and its environment. It fails if the library is not
// there.
type finder func(t *testing.T, path string) (command, env []string, err error)

var libraries = []library{
	{"pika", ".py", "python3-pika", true, true, interpreter(debianPython(), "-c", "import pika")},
	{"amqplib", ".js", "nodejs npm", true, true, findAmqplib},
	{"java", ".java", "default-jdk-headless librabbitmq-client-java libslf4j-java", true, true, findJava},
	{"bunny", ".rb", "ruby-bunny", true, true, interpreter("ruby", "-r", "bunny", "-e", "")},
	{"php_amqplib", ".php", "php-cli php-amqplib", false, true, interpreter("php", "-r", "require 'PhpAmqpLib/autoload.php';")},
	{"librabbitmq", ".c", "gcc libc6-dev librabbitmq-dev", false, true, compileC},
	{"mono", ".cs", "mono-mcs mono-runtime libmono-rabbitmq4.0-cil", false, false, compileCSharp},
}

// interpreter finds a library by a command that works only if it is there.
func interpreter(name string, probe ...string) finder {
	return func(t *testing.T, path string) ([]string, []string, error) {
		_, err := run(t, patience, nil, name, probe...)
		return []string{name, path}, nil, err
	}
}

func findJava(_ *testing.T, path string) ([]string, []string, error) {
	for _, jar := range filepath.SplitList(javaClient) {
		if _, err := os.Stat(jar); err != nil {
			return nil, nil, err
		}
	}
	// The programs are short: a better compiler would cost more than it brings.
	_, err := exec.LookPath("javac")
	return []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", javaClient, path}, nil, err
}

func compileC(t *testing.T, path string) ([]string, []string, error) {
	binary := filepath.Join(t.TempDir(), "client")
	_, err := run(t, time.Minute, nil, "cc", "-std=gnu23", "-Wall", "-Werror", "-o", binary, path, "-lrabbitmq")
	return []string{binary}, nil, err
}

func compileCSharp(t *testing.T, path string) ([]string, []string, error) {
	binary := filepath.Join(t.TempDir(), "client.exe")
	_, err := run(t, time.Minute, nil, "mcs", "-r:RabbitMQ.Client.dll", "-out:"+binary, path)
	return []string{"mono", binary}, nil, err
}

// nodeWith finds Node.js, and installs NAME@VERSION unless NODE_PATH has that module.
func nodeWith(module string) finder {
	name, _, _ := strings.Cut(module, "@")
	return func(t *testing.T, path string) (command, env []string, err error) {
		node := os.Getenv("E2E_NODE")
		if node == "" {
			if node, err = exec.LookPath("node"); err != nil {
				return nil, nil, err
			}
		}
		if _, err := run(t, patience, nil, node, "-e", `require("`+name+`")`); err != nil {
			modules := t.TempDir()
			if _, err := run(t, time.Minute, nil, "npm", "install", "--prefix", modules, "--no-audit", "--no-fund", module); err != nil {
				return nil, nil, err
			}
			env = append(env, "NODE_PATH="+filepath.Join(modules, "node_modules"))
		}
		return []string{node, path}, env, nil
	}
}

// program returns the command of a library's program, and its environment. Both last as long as the
// test.
func (l library) program(t *testing.T, kind string) (command, env []string, err error) {
	t.Helper()
	return l.find(t, client(t, l.name+"_"+kind+l.extension))
}

func (l library) missing(t *testing.T, err error) {
	t.Helper()
	missing(t, "no %s (Debian: %s): %v", l.name, l.packages, err)
}

// TestClients runs the scenarios of each client library on a cluster whose queues are led by all
// nodes in turn.
func TestClients(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	for _, m := range g.nodes {
		m.set("cluster.queue_leader_locator", "balanced")
	}
	g.start()
	short := newBroker(t)
	short.set("store.min_free", "1000TiB")
	short.start()
	for i, l := range libraries {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			command, env, err := l.program(t, "scenario")
			if err != nil {
				l.missing(t, err)
			}
			runs := [][]string{{g.nodes[i%len(g.nodes)].url()}}
			if l.blocked {
				runs = append(runs, []string{short.url(), "blocked"})
			}
			for _, args := range runs {
				out, err := run(t, 2*time.Minute, env, command[0], append(command[1:], args...)...)
				t.Log(out)
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
}
