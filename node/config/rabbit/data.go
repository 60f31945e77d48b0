package rabbit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/node/datadir"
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
// docs/data-directories.md has the rules.
func (t *translator) dataDir(clustered bool) string {
	base, node := t.mnesia()
	shared, named := filepath.Join(base, ownDir), filepath.Join(node, ownDir)
	switch {
	case t.variable("RABBITMQ_MNESIA_DIR") != nil:
		return named
	case exists(shared) && datadir.Used(named):
		return chooseDataDir(shared, named)
	case exists(shared):
		return shared
	case clustered || exists(node):
		return named
	case len(DataDirsBeside(shared)) > 0: // a shared directory would compete with theirs
		return named
	}
	return shared
}

// choiceFile lies beside the directory with a node's name, and says which of two the node uses.
const (
	choiceFile   = ".brokerd-data"
	choiceShared = "shared\n"
	choiceNamed  = "named\n"
)

// chooseDataDir decides on a volume where an earlier release, started under another name, has added
// the shared directory. The node may have worked with that one since, so it keeps it, unless that
// would take it out of its cluster.
func chooseDataDir(shared, named string) string {
	inCluster := func(dir string) bool { return membership.HasPeers(filepath.Join(dir, membership.RosterName)) }
	choice, _ := os.ReadFile(filepath.Join(filepath.Dir(named), choiceFile)) // without it the content decides
	switch {
	case string(choice) == choiceNamed, !datadir.Used(shared):
		return named
	case string(choice) == choiceShared:
		return shared
	case inCluster(named) && !inCluster(shared):
		return named
	}
	return shared
}

// KeepDataDir records that the node on h uses dir, if it has two directories to choose from. It then
// stays with that one, even if it leaves its cluster.
func (h Host) KeepDataDir(dir string) error {
	t := newTranslator(h)
	t.readEnvFile()
	base, node := t.mnesia()
	shared, named := filepath.Join(base, ownDir), filepath.Join(node, ownDir)
	choice := map[string]string{shared: choiceShared, named: choiceNamed}[dir]
	if choice == "" || !exists(shared) || !datadir.Used(named) {
		return nil
	}
	return durable.Replace(filepath.Join(node, choiceFile), []byte(choice), 0o644)
}

// DataDirsBeside returns the other data directories of the volume that has dir.
func DataDirsBeside(dir string) []string {
	dir = filepath.Clean(dir)
	if filepath.Base(dir) != ownDir {
		return nil
	}
	base := filepath.Dir(dir)
	if strings.Contains(filepath.Base(base), "@") {
		base = filepath.Dir(base)
	}
	dirs := []string{filepath.Join(base, ownDir)}
	entries, _ := os.ReadDir(base) // a new volume has no such directory
	for _, e := range entries {
		if strings.Contains(e.Name(), "@") {
			dirs = append(dirs, filepath.Join(base, e.Name(), ownDir))
		}
	}
	return slices.DeleteFunc(dirs, func(other string) bool { return other == dir || !datadir.Used(other) })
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
