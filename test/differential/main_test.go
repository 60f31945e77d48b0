//go:build e2e

package differential

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first program")
	seeds     = flag.Uint64("seeds", 30, "number of random programs")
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

func TestDifferential(t *testing.T) {
	dir := programDir(t)
	l, program := newLogins(dir), filepath.Join(dir, "rabbitmq-server")
	rabbit := startRabbitMQ(t, l)
	testmust.Succeed(t, testproc.Build(t.Context(), "brokerd", program, "-tags", testproc.Checked))
	playAll(t, pair{rabbit, startBrokerd(t, l, program)})
}

func playAll(t *testing.T, brokers pair) {
	known := readTable(t, differencesFile)
	for _, s := range surfaces {
		t.Run(s.name, func(t *testing.T) {
			g := newGenerator(s.name, 0)
			s.write(g)
			g.play(t, brokers, known)
		})
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			generate(seed, variant{}).play(t, brokers, known)
		})
	}
}
