//go:build e2e

package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/test/kit/testdisk"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var (
	long   = flag.Bool("long", false, "full sizes and times")
	rounds = flag.Int("rounds", 3, "kills in TestKill")
	seed   = flag.Uint64("seed", 1, "seed of all random choices, 0 for a new one")
	from   = flag.String("from", releases, "commits that TestClusterUpgrade upgrades from (a,b); TestClusterWayBack takes the last")
	race   = flag.Bool("race-brokerd", false, "build brokerd with the race detector; memory and time limits are then not checked")

	prebuilt = flag.String("brokerd", "", "absolute path of a brokerd to test instead of building one")
)

// executable is the brokerd under test. Its directory can be entered by every user, since
// TestDataDirRefused runs it as nobody.
var executable string

// rabbit is the RabbitMQ at the far end of shovels and federation links. Each test has its own
// vhosts there.
var rabbit = testrabbit.Shared{Options: testrabbit.Options{
	Version: testrabbit.V4,
	Plugins: []string{"rabbitmq_shovel_management", "rabbitmq_federation_management", "rabbitmq_federation"},
}}

func TestMain(m *testing.M) {
	if err := testdisk.Isolate(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	testwait.OverlapBy(4)
	flag.Parse()
	if *seed == 0 {
		*seed = uint64(time.Now().UnixNano())
	}
	os.Exit(func() int {
		if executable = *prebuilt; executable == "" {
			var flags []string
			if *race {
				flags = append(flags, "-race")
			}
			flags = append(flags, "-tags", testproc.Checked)
			file, remove, err := testproc.BuildShared(context.Background(), "brokerd", flags...)
			if err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
			defer remove()
			executable = file
		}
		if _, err := brokerctl(); err != nil { // now, so that no test runs beside the linker
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		code := m.Run()
		rabbit.Close()
		if code == 0 {
			if err := goleak.Find(); err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
		}
		return code
	}())
}

// size returns short, or full with -long.
func size[T any](short, full T) T {
	if *long {
		return full
	}
	return short
}
