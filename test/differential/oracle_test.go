//go:build e2e

package differential

import (
	"cmp"
	"flag"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

var (
	from  = flag.String("from", "", "commit of the release that TestOracle compares with, by default the last")
	plant = flag.Bool("plant", false, "run TestOracleFindsSwitchedPolicy, which needs a build of its own")
)

// incidental matches what differs between two clusters of one release: their ids, and the hash of a
// binding's arguments, which the clients send in a random order.
var incidental = table{{Rows: []row{{Matches: []*regexp.Regexp{
	regexp.MustCompile(`(cluster-id|Headers\.node): "\w{32}" => "\w{32}"$`),
	regexp.MustCompile(`properties_key: ".*~[\w-]{6}" => ".*~[\w-]{6}"$`),
}}}}}

// TestOracle shows that an upgrade changes nothing for a program or a script, apart from fixes.yaml.
func TestOracle(t *testing.T) {
	commit := cmp.Or(*from, readTable(t, fixesFile)[0].Name)
	old, current := install(t, testproc.Source(testproc.Checkout(t, commit))...), install(t, "-tags", testproc.Checked)
	t.Run("programs", func(t *testing.T) {
		reports := compareReleases(t, commit, old.server, current.server, "")
		for _, seed := range slices.Sorted(maps.Keys(reports)) {
			t.Errorf("seed %d differs (! PATH: RELEASE => UPGRADED) %s", seed, reports[seed])
		}
	})
	t.Run("commands", func(t *testing.T) { compareCommands(t, commit, old, current) })
}

// install builds both programs with the given flags.
func install(t *testing.T, flags ...string) installation {
	return installation{build(t, "brokerd", "rabbitmq-server", flags...), build(t, "brokerctl", "brokerctl", flags...)}
}

// build returns the path of a command that it has built under a name.
func build(t *testing.T, command, name string, flags ...string) string {
	file := filepath.Join(programDir(t), name)
	testmust.Succeed(t, testproc.Build(t.Context(), command, file, flags...))
	return file
}

// TestOracleFindsSwitchedPolicy upgrades 0.3.0 to a build that ignores the stored behaviour.
func TestOracleFindsSwitchedPolicy(t *testing.T) {
	if !*plant {
		t.Skip("needs -plant")
	}
	line := regexp.MustCompile(`messages under the policies .* by (\S+)" => .* by (\S+)"`)
	const commit = "1c9494aa"
	old := build(t, "brokerd", "rabbitmq-server", testproc.Source(testproc.Checkout(t, commit))...)
	faulty := build(t, "brokerd", "rabbitmq-server", "-tags", testproc.Checked+",planted")
	for _, report := range compareReleases(t, commit, old, faulty, planted.NewestBehaviour) {
		if m := line.FindStringSubmatch(report); m != nil && m[1] != m[2] {
			t.Log("found:", m[0])
			return
		}
	}
	t.Error("no program has noticed that a queue has changed its policy")
}

// compareReleases runs the first half of all programs on two clusters of a release, restarts one
// with that release and the other with this code, and runs the second halves. It returns the
// reports of the programs that differ, by seed.
func compareReleases(t *testing.T, commit, old, current string, fault planted.Fault) map[uint64]string {
	fixes, l := fixesSince(t, commit), newLogins(t.TempDir())
	oracle, upgraded := startCluster(t, l, old), startCluster(t, l, old, planted.Variable+"="+string(fault))

	games := make([]*game, *seeds)
	for i := range games {
		games[i] = generate(*firstSeed+uint64(i), variant{restarts: true, omitted: fixes.omitted()}).begin(pair{oracle[0].broker, upgraded[0].broker})
	}
	each(games, func(g *game) { g.advance(g.half, slices.Concat(incidental, fixes.random())) })
	oracle.restart(t, old)
	upgraded.restart(t, current)
	each(games, func(g *game) {
		g.advance(len(g.steps), slices.Concat(incidental, fixes))
		if err := g.close(); err != nil {
			t.Errorf("cleaning up after %s: %v", g.name, err)
		}
	})

	reports := map[uint64]string{}
	for i, g := range games {
		if g.differs {
			reports[*firstSeed+uint64(i)] = g.report()
		}
	}
	return reports
}

// each calls f for all games, a few at a time.
func each(games []*game, f func(*game)) {
	var all sync.WaitGroup
	slots := make(chan struct{}, 8)
	for _, g := range games {
		slots <- struct{}{}
		all.Go(func() { f(g); <-slots })
	}
	all.Wait()
}

// fixesSince returns the fixes that a release lacks.
func fixesSince(t *testing.T, commit string) table {
	fixes := readTable(t, fixesFile)
	for i, release := range fixes {
		if release.Name == commit {
			return fixes[:i+1]
		}
	}
	t.Fatalf("%s has no section for %s", fixesFile, commit)
	return nil
}

func (known table) omitted() (scenes []string) {
	for _, section := range known {
		for _, r := range section.Rows {
			scenes = append(scenes, r.Omits...)
		}
	}
	return scenes
}

// random returns the rows that also apply before the upgrade.
func (known table) random() (some table) {
	for _, section := range known {
		section.Rows = slices.DeleteFunc(slices.Clone(section.Rows), func(r row) bool { return !r.Random })
		some = append(some, section)
	}
	return some
}
