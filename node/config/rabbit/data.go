package rabbit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ownDir is the name of brokerd's data directory among those of RabbitMQ.
const ownDir = "brokerd"

// DataDir returns the data directory of the node that runs on h in RabbitMQ mode.
func (h Host) DataDir() string {
	t := newTranslator(h)
	t.readEnvFile() // the node reports its problems
	return t.variable("BROKERD_DATA_DIR").or(t.dataDir(false))
}

func (t *translator) home() string { return filepath.Join(t.host.Root, "/var/lib/rabbitmq") }

// mnesia returns RabbitMQ's directory for all nodes, and the one for this node.
func (t *translator) mnesia() (base, node string) {
	name, _ := t.nodeName()
	base = t.variable("RABBITMQ_MNESIA_BASE").or(filepath.Join(t.home(), "mnesia"))
	return base, t.variable("RABBITMQ_MNESIA_DIR").or(filepath.Join(base, name))
}

// dataDir returns a directory inside whichever of RabbitMQ's directories may be a volume. If it
// can, it leaves the node name out: a container that is created again often has another host name.
// The nodes of a configured cluster have fixed names and may share a volume, so each gets its own.
func (t *translator) dataDir(clustered bool) string {
	base, node := t.mnesia()
	shared := filepath.Join(base, ownDir)
	if t.variable("RABBITMQ_MNESIA_DIR") != nil || (clustered || exists(node)) && !exists(shared) {
		return filepath.Join(node, ownDir)
	}
	return shared
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// RabbitData returns a directory in which RabbitMQ has left the data of a node, of whatever name,
// or "" if there is none. A directory that cannot be read counts as one.
func (h Host) RabbitData() string {
	t := newTranslator(h)
	t.readEnvFile()
	base, node := t.mnesia()
	for _, dir := range append(t.match(filepath.Join(base, "*@*")), node) {
		entries, err := os.ReadDir(dir)
		if errors.Is(err, fs.ErrPermission) && exists(dir) || slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
			return e.Name() != ownDir && e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), ".")
		}) {
			return dir
		}
	}
	return ""
}
