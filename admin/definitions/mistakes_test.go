package definitions

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestAllMistakes has mistakes that a file shows by itself, and others that only the cluster does:
// all are named at once, and what refers to something with a mistake is none.
func TestAllMistakes(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	const file = `{"vhosts": [{"name": "/"}],
"permissions": [{"user": "nobody", "vhost": "/", "configure": "", "write": "", "read": ""}],
"queues": [{"name": "log", "vhost": "/", "arguments": {"x-queue-type": "stream", "x-max-age": "soon"}}, {"name": "q", "vhost": "/"}],
"bindings": [{"source": "missing", "vhost": "/", "destination": "q", "destination_type": "queue"},
	{"source": "amq.direct", "vhost": "/", "destination": "log", "destination_type": "queue"}]}`
	want := func(err error) {
		t.Helper()
		if err == nil {
			t.Fatal("no mistakes")
		}
		lines := strings.Split(err.Error(), "\n")
		if len(lines) != 3 {
			t.Errorf("%d mistakes, want 3", len(lines))
		}
		for _, part := range []string{"max-age", `"nobody"`, `"missing"`} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%s is not named in\n%v", part, err)
			}
		}
	}
	_, err := Parse(t.Context(), []byte(file), "f")
	want(AllMistakes(t.Context(), b.State(), []File{{"f", []byte(file)}}, "", err))
	name := filepath.Join(t.TempDir(), "f.json")
	if err := os.WriteFile(name, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = Load(t.Context(), b, name)
	want(err)
}
