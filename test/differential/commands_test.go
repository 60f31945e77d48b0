//go:build e2e

package differential

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// firstScripted is the oldest release that knows the commands of commands.txt.
const firstScripted = "362dbb5c"

// installation holds the paths of brokerd and brokerctl.
type installation struct{ server, ctl string }

// compareCommands runs commands.txt with a release, and in three ways with this code. Each cluster
// has one node, so that no result depends on an election or a placement.
func compareCommands(t *testing.T, commit string, old, current installation) {
	if before(t, commit, firstScripted) {
		t.Skip("the script needs the commands of", firstScripted)
	}
	script, fixes, l := readScript(t, commit), fixesSince(t, commit), newLogins(t.TempDir())
	for _, format := range []string{"json", "csv"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			want := runScript(t, l, script, format, old, old)
			for i, line := range script {
				if want[i].code != 0 && !line.mayFail {
					t.Errorf("%s fails in the release: %s", line.text, want[i].errs)
				}
			}
			for name, programs := range map[string][2]installation{
				"upgraded": {old, current},
				"new":      {current, current},
				"ahead":    {old, {old.server, current.ctl}}, // only brokerctl is upgraded
			} {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					got := runScript(t, l, script, format, programs[0], programs[1])
					for i, line := range script {
						path := fmt.Sprintf("%s %s `%s`", name, format, line.text)
						released, now := want[i].facts(path, format, line.shapeOnly), got[i].facts(path, format, line.shapeOnly)
						if lines := fixes.unlisted(released, now.within(released)); lines != nil {
							t.Errorf("PATH: RELEASE => THIS CODE\n%s\n%s", strings.Join(lines, "\n"), got[i].errs)
						}
					}
				})
			}
		})
	}
}

// before reports whether one release is older than another.
func before(t *testing.T, commit, other string) bool {
	return len(fixesSince(t, commit)) > len(fixesSince(t, other))
}

type scriptLine struct {
	text               string
	mayFail, shapeOnly bool
}

// readScript returns the lines of commands.txt that a release knows.
func readScript(t *testing.T, commit string) (script []scriptLine) {
	content, err := os.ReadFile("commands.txt")
	testmust.Succeed(t, err)
	for text := range strings.SplitSeq(string(content), "\n") {
		first, rest, _ := strings.Cut(text, " ")
		switch first {
		case "", "#":
		case "@since":
			if before(t, commit, rest) {
				return script
			}
		case "?", "~":
			script = append(script, scriptLine{text: rest, mayFail: first == "?", shapeOnly: first == "~"})
		default:
			script = append(script, scriptLine{text: text})
		}
	}
	return script
}

// shell runs command lines on the machine of a node.
type shell struct {
	node
	t        *testing.T
	dir, ctl string
}

// runScript starts a node, and returns the outcome of each line. second replaces first at @upgrade.
func runScript(t *testing.T, l *logins, script []scriptLine, format string, first, second installation) []outcome {
	b := newBroker(t, l)
	b.data = testdir.New(t)
	s := &shell{node: node{b, b.process(t, first.server)}, t: t, dir: testdir.New(t), ctl: first.ctl}
	s.Env = append(s.Env, "BROKERD_DATA_DIR="+b.data)
	testmust.Succeed(t, s.Start())
	defer s.Kill()
	s.awaitReady(t, 0)
	outcomes := make([]outcome, len(script))
	for i, line := range script {
		switch line.text {
		case "@upgrade":
			s.restart(t, second.server)
			s.ctl = second.ctl
		case "@settle":
			s.awaitRows("queues list --columns state,messages_unacknowledged,messages_dlx", "running,0,0")
			s.awaitRows("shovels list --columns state", "running")
		case "@kept":
			testwait.Within(t, patience, "undo has stored the purge", func() bool {
				return s.run("undo list --columns waiting --no-headers", "csv").out == "0\n"
			})
		case "@connect":
			s.connect()
		default:
			outcomes[i] = s.run(line.text, format)
		}
	}
	return outcomes
}

func (s *shell) run(line, format string) outcome {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.ctl)
	if strings.HasPrefix(line, "rabbitmq") {
		cmd.Args = strings.Fields(line + " --formatter " + format)
	} else {
		cmd.Args = strings.Fields("brokerctl " + line + " --yes --output " + format)
	}
	var out, errs bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, &out, &errs
	cmd.Env = slices.Concat(s.Env, []string{"BROKERCTL_DATA_DIR=" + s.data, "BROKERCTL_CONFIG=contexts.yaml"})
	if err := cmd.Run(); cmd.ProcessState.ExitCode() < 0 {
		s.t.Fatalf("%s: %v", line, err)
	}
	return outcome{code: cmd.ProcessState.ExitCode(), out: strings.ReplaceAll(out.String(), s.data, "DIR"), errs: errs.String()}
}

// awaitRows waits until a list has no other row than want.
func (s *shell) awaitRows(line, want string) {
	testwait.Within(s.t, patience, line+" prints "+want, func() bool {
		o := s.run(line+" --no-headers", "csv")
		return o.code == 0 && strings.ReplaceAll(o.out, want+"\n", "") == ""
	})
}

func (s *shell) connect() {
	conn, err := amqp.Dial(s.uri(home))
	testmust.Succeed(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() }) // the script has closed it
	ch, err := conn.Channel()
	testmust.Succeed(s.t, err)
	_, err = ch.Consume("idle", "worker", false, false, false, false, nil)
	testmust.Succeed(s.t, err)
}
