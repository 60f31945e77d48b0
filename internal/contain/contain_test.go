package contain

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/internal/tasks"
)

// outcome runs f, and returns the log and the report with which the process would have ended.
func outcome(t *testing.T, f func()) (log, death string) {
	var out strings.Builder
	defer func(real func(string)) { die = real }(die)
	die = func(report string) { death = report }
	LogTo(slog.New(slog.NewTextHandler(&out, nil)))
	if err := Run(Link, f); err != ErrInternal {
		t.Errorf("got %v, want ErrInternal", err)
	}
	return out.String(), death
}

func TestContained(t *testing.T) {
	before := Link.Count()
	log, death := outcome(t, func() { panic(Drill("oops")) })
	if death != "" || Link.Count() != before+1 {
		t.Errorf("death %q, count %d", death, Link.Count()-before)
	}
	for _, want := range []string{"internal error", "oops", "TestContained.func1"} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %q: %s", want, log)
		}
	}
}

func TestBugsFailTests(t *testing.T) {
	if _, death := outcome(t, func() { panic("a bug") }); !strings.Contains(death, "a bug") {
		t.Errorf("got %q, want the end of the process", death)
	}
}

func TestSharedCodeOnTheStack(t *testing.T) {
	shared["internal/tasks.Sleep"] = true
	defer delete(shared, "internal/tasks.Sleep")
	if _, death := outcome(t, func() { tasks.Sleep(drillContext{t.Context()}, 0) }); !strings.Contains(death, "tasks.Sleep may have left") {
		t.Errorf("got %q, want the end of the process", death)
	}
}

type drillContext struct{ context.Context }

func (drillContext) Done() <-chan struct{} { panic(Drill("in a callback")) }

func TestHeldLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lock := make(chan struct{})
		defer close(lock)
		defer Watch(func() { <-lock })()
		if _, death := outcome(t, func() { panic(Drill("locked")) }); !strings.Contains(death, "lock is still held") {
			t.Errorf("got %q, want the end of the process", death)
		}
	})
}

func TestIsShared(t *testing.T) {
	for function, want := range map[string]bool{
		"amqp/queue.(*Queue).run.func1": true, "store/journal.Open": true, "cluster/leadership/handle.(*Queue).Publish": true,
		"cluster/auth.(*cache).find": true, "frontend.(*Deliveries).settleRange": true, "cluster.(*engine).leave": true,
		"amqp/wire10.Parse": false, "cluster.(*Access).DeclareQueue": false, "cluster/auth/ldap.search": false,
		"cluster/mqttsession.Access.Open": false, "admin/rates.(*Meter).Run": true,
		"frontend.(*Deliveries).Consume": false, "frontend/stomp.(*conn).Parse": false, "admin.gather[...].func1": false,
	} {
		if got := isShared(function); got != want {
			t.Errorf("%s: got %v, want %v", function, got, want)
		}
	}
}

// TestSharedNamesExist keeps a renaming from turning shared code into code that is contained.
func TestSharedNamesExist(t *testing.T) {
	for key := range shared {
		dir, name, _ := strings.Cut(key, ".")
		files, _ := filepath.Glob(filepath.Join("../..", dir, "*.go"))
		declaration := `(?m)^package `
		if receiver, method, ok := strings.Cut(name, "."); ok {
			declaration = `(?m)^func \(\w+ \*?` + receiver + `\) ` + method + `\(`
		} else if name != "" {
			declaration = `(?m)^(type|func) ` + name + `\b`
		}
		pattern := regexp.MustCompile(declaration)
		if !slices.ContainsFunc(files, func(file string) bool {
			source, err := os.ReadFile(file)
			return err == nil && pattern.Match(source)
		}) {
			t.Errorf("%s does not exist", key)
		}
	}
}
