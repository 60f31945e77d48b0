//go:build e2e

package differential

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first program")
	seeds     = flag.Uint64("seeds", 30, "number of random programs")
	loads     = flag.Uint64("loads", 40, "number of random programs with load and time")
	built     = flag.String("brokerd", "", "absolute path of a brokerd that TestDifferential runs instead of this code")
)

// disk is the directory for temporary files, before testdir.PreferMemory changes that.
var disk = os.TempDir()

func TestMain(m *testing.M) {
	testdir.PreferMemory()
	m.Run()
}

// programDir returns a temporary directory on the disk. A file system in memory may forbid programs.
func programDir(t *testing.T) string {
	dir, err := os.MkdirTemp(disk, "differential-")
	testmust.Succeed(t, err)
	t.Cleanup(func() { testmust.Succeed(t, os.RemoveAll(dir)) })
	return dir
}

// threeReplicas matches what a queue reports because it has more nodes than on RabbitMQ.
var threeReplicas = table{{Rows: []row{{Matches: []*regexp.Regexp{regexp.MustCompile(`^amqp10 .*\.replicas\.array\[[12]\]: - => "\*"$`)}}}}}

// TestDifferential compares one node of RabbitMQ with one of brokerd, and for two in three random
// programs with a cluster.
func TestDifferential(t *testing.T) {
	dir := programDir(t)
	l, program := newLogins(dir), filepath.Join(dir, "rabbitmq-server")
	rabbit := startRabbitMQ(t, l)
	if *built != "" {
		testmust.Succeed(t, os.Symlink(*built, program))
	} else {
		testmust.Succeed(t, testproc.Build(t.Context(), "brokerd", program, "-tags", testproc.Checked))
	}
	one, three := pair{rabbit, startBrokerd(t, l, program)}, pair{rabbit, startCluster(t, l, program).anyNode()}
	known := readTable(t, differencesFile)
	for _, s := range surfaces {
		t.Run(s.name, func(t *testing.T) {
			g := newGenerator(s.name, 0)
			s.write(g)
			g.play(t, one, known)
		})
	}
	t.Run("load", func(t *testing.T) {
		t.Parallel()
		playLoads(t, one, three, slices.Concat(known, threeReplicas))
	})
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			if seed%3 == 0 {
				generate(seed, variant{}).play(t, one, known)
			} else {
				generate(seed, variant{}).play(t, three, slices.Concat(known, threeReplicas))
			}
		})
	}
}
