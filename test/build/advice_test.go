package build

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestAdviceNamesTheRightProgram finds texts that name a command of brokerd which reads a node's settings.
// In RabbitMQ mode, it would look in the wrong place.
func TestAdviceNamesTheRightProgram(t *testing.T) {
	advice := regexp.MustCompile(`(?m)^\s*[^/\s][^/\n]*"[^"\n]*brokerd (recover|rejoin|salvage|config (check|print))\b.*`)
	tree := os.DirFS("../..")
	for _, root := range []string{"admin", "cluster", "cmd/brokerctl", "frontend", "internal", "node", "store"} {
		err := fs.WalkDir(tree, root, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(tree, name)
			if strings.Contains(string(source), "brokerd ") {
				for _, line := range advice.FindAll(source, -1) {
					t.Errorf("%s: use shell.Server in %s", name, line)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// The same rules serve both modes, so an alert has to name both programs.
func TestAlertsNameBothPrograms(t *testing.T) {
	t.Parallel()
	advice := regexp.MustCompile(`brokerd (recover|rejoin|salvage|config (check|print))\b`)
	for line := range strings.Lines(fileText(t, "deploy/alerts.yml")) {
		for _, m := range advice.FindAllStringSubmatch(line, -1) {
			if !strings.Contains(line, "rabbitmq-server "+m[1]) {
				t.Errorf("%s misses the data in RabbitMQ mode: %s", m[0], line)
			}
		}
	}
}
