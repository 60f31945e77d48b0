//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// grpcPython is the interpreter for which .ci/run installs grpcio-tools and proto-plus.
const grpcPython = "../../dist/e2e/grpc/bin/python"

// findGRPCPython generates the client. The program runs after proto-plus has taken the name proto.
func findGRPCPython(t *testing.T, path string) (command, env []string, err error) {
	generated := t.TempDir()
	if out, err := run(t, 2*patience, nil, grpcPython, "../../proto/generate_python.py", generated); err != nil {
		return nil, nil, fmt.Errorf("%w\n%s", err, out)
	}
	const besideProtoPlus = `import runpy, sys; from proto import Message; del sys.argv[0]; runpy.run_path(sys.argv[0])`
	return []string{grpcPython, "-c", besideProtoPlus, path}, []string{"PYTHONPATH=" + generated}, nil
}

// TestGRPCExamples kills the node of both programs, and changes the topology while they are stopped.
func TestGRPCExamples(t *testing.T) {
	t.Parallel()
	pki := t.TempDir()
	if out, err := run(t, patience, nil, prepared(brokerctl()), "certs", "create", "--out", pki, "--node", "node"); err != nil {
		t.Fatal(err, out)
	}
	g := newGroup(t, 3)
	arguments := []string{"../../examples/topology/failures.yaml"}
	for _, m := range g.nodes {
		address := testnet.FreeAddress(t)
		m.set("admin.listen", address)
		m.set("admin.tls.cert", filepath.Join(pki, "node.pem"))
		m.set("admin.tls.key", filepath.Join(pki, "node-key.pem"))
		arguments = append(arguments, strings.Replace(address, "127.0.0.1", "localhost", 1))
	}
	g.start()
	queues := func(args ...string) {
		control(t, prepared(brokerctl()), g.nodes[1], append([]string{"queues"}, args...)...)
	}
	var programs []*testproc.Process
	expect := func(line string) {
		t.Helper()
		for _, p := range programs {
			testwait.Until(t, p.Program+" prints "+line, func() bool { return strings.Contains(p.Log(0), line) || !p.Running() })
			if !p.Running() {
				t.Fatalf("%s has ended:\n%s", p.Program, p.Log(0))
			}
		}
	}
	for path, find := range map[string]finder{"../../examples/grpc": compileGo, "../../examples/grpc/watch.py": findGRPCPython} {
		command, env, err := find(t, path)
		if err != nil {
			missing(t, "%v", err)
		}
		p := &testproc.Process{Program: command[0], Args: slices.Concat(command[1:], arguments), LogFile: filepath.Join(t.TempDir(), "log"),
			Env: append(env, "BROKERD_USER=guest", "BROKERD_PASSWORD=guest", "BROKERD_CA="+filepath.Join(pki, "ca.pem"))}
		testmust.Succeed(t, p.Start())
		t.Cleanup(p.Kill)
		programs = append(programs, p)
		expect("listed ")
	}
	queues("declare", "before", "--type", "quorum")
	expect("put before\n")
	signal := func(s syscall.Signal) {
		for _, p := range programs {
			p.Signal(s)
		}
	}
	signal(syscall.SIGSTOP)
	g.nodes[0].kill()
	testwait.Until(t, "a declaration without the first node", func() bool {
		_, err := g.nodes[1].ctl("queues", "declare", "meanwhile", "--type", "classic", "--leader", g.nodes[1].name)
		return err == nil
	})
	queues("delete", "meanwhile", "--yes")
	signal(syscall.SIGCONT)
	expect("put meanwhile\ndeleted meanwhile\n")
	for _, p := range programs {
		if log := p.Log(0); strings.Count(log, "listed ") != 1 || strings.Count(log, "put before") != 1 {
			t.Errorf("%s has not resumed where it was:\n%s", p.Program, log)
		}
	}
}
