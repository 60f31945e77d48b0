//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
)

// metricAt returns a metric without labels from the HTTP port at address.
func metricAt(t *testing.T, address, name string) float64 {
	t.Helper()
	answer, err := http.Get("http://" + address + "/metrics")
	testmust.Succeed(t, err)
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	testmust.Succeed(t, err)
	found := regexp.MustCompile(`\n` + name + ` (\S+)`).FindSubmatch(page)
	if found == nil {
		t.Fatalf("no metric %s", name)
	}
	value, err := strconv.ParseFloat(string(found[1]), 64)
	testmust.Succeed(t, err)
	return value
}

// TestQuietNodeKeepsTwoProcessors guards against a stalled disk. A goroutine keeps its processor
// during a page fault, so a node with only one would stand still with it.
func TestQuietNodeKeepsTwoProcessors(t *testing.T) {
	t.Parallel()
	for _, oneCPU := range []bool{false, true} {
		t.Run(fmt.Sprint("one CPU ", oneCPU), func(t *testing.T) {
			t.Parallel()
			b, web := newBroker(t), testnet.FreeAddress(t)
			b.set("http.listen", web)
			b.proc.Env = append(b.proc.Env, "GOMAXPROCS=")
			if oneCPU {
				taskset, err := exec.LookPath("taskset")
				if err != nil || runtime.GOOS != "linux" || exec.Command(taskset, "-c", "0", "true").Run() != nil {
					t.Skip("taskset cannot choose the first CPU")
				}
				b.proc.Program, b.proc.Args = taskset, append([]string{"-c", "0", b.proc.Program}, b.proc.Args...)
			}
			b.start()
			time.Sleep(5 * time.Second) // the node is quiet
			if n := metricAt(t, web, "go_sched_gomaxprocs_threads"); n < 2 {
				t.Errorf("the node runs on %v processors", n)
			}
		})
	}
}
