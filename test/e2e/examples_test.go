//go:build e2e

package e2e

import (
	"path/filepath"
	"testing"
)

// exampleOutput is what the examples print, in each language.
var exampleOutput = map[string]string{
	"work_queue":        "resize: done at attempt 1\nflaky: done at attempt 2\nbroken: put aside after 3 attempts\n",
	"publish_subscribe": "orders: order.de\norders: order.fr\ngermany: order.de\ngermany: invoice.de\n",
	"request_reply":     "2 * 2 = 4\n3 * 3 = 9\n4 * 4 = 16\n",
	"ordered":           "ada: created paid sent\nbob: created paid sent\neve: created paid sent\n",
}

// exampleLanguages are the folders of examples/, with what their programs are called and what runs
// them.
var exampleLanguages = map[string]struct {
	extension string
	find      finder
}{
	"go":     {"", compileGo},
	"python": {".py", interpreter(debianPython(), "-c", "import pika")},
	"node":   {".js", findAmqplib},
	"java":   {".java", findJava},
}

func compileGo(t *testing.T, path string) (command, env []string, err error) {
	program := filepath.Join(t.TempDir(), "example")
	_, err = run(t, 4*patience, nil, "go", "build", "-o", program, path)
	return []string{program}, nil, err
}

// TestExamples runs the programs in examples/.
func TestExamples(t *testing.T) {
	t.Parallel()
	for name, want := range exampleOutput {
		t.Run(name, func(t *testing.T) {
			for language, l := range exampleLanguages {
				t.Run(language, func(t *testing.T) {
					// With the dots, as this is a directory for go build.
					command, env, err := l.find(t, "../../examples/"+language+"/"+name+l.extension)
					if err != nil {
						missing(t, "%v", err)
					}
					b := startBroker(t)
					out, err := run(t, 2*patience, append(env, "AMQP_URL="+b.url()), command[0], command[1:]...)
					if err != nil || out != want {
						t.Errorf("%v, it printed\n%swant\n%s", err, out, want)
					}
					b.stop()
				})
			}
		})
	}
}
