package testwait

import (
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
)

// Seed returns the seed of all random tests in this program: the variable TEST_SEED, or else a new
// number if Thorough, or else always the same one.
var Seed = sync.OnceValue(func() uint64 { return chooseSeed(os.Getenv("TEST_SEED"), Thorough()) })

func chooseSeed(given string, vary bool) uint64 {
	switch {
	case given != "":
		seed, err := strconv.ParseUint(given, 10, 64)
		if err != nil {
			panic("TEST_SEED: " + err.Error())
		}
		return seed
	case vary:
		return rand.Uint64()
	}
	return 1
}

// Rand returns a generator that starts from Seed, and logs how to repeat it. It is not safe for
// concurrent use.
func Rand(t interface{ Logf(string, ...any) }) *rand.Rand {
	t.Logf("to repeat, set TEST_SEED=%d", Seed())
	return rand.New(rand.NewPCG(Seed(), 0))
}

// Rapid gets Seed too, unless RAPID_SEED or -rapid.seed names another. Its package may be
// initialized before this one, and has its flag then, or after it, and then reads the variable.
func init() {
	if os.Getenv("RAPID_SEED") != "" {
		return
	}
	set, name := os.Setenv, "RAPID_SEED"
	if flag.Lookup("rapid.seed") != nil {
		set, name = flag.Set, "rapid.seed"
	}
	if err := set(name, strconv.FormatUint(Seed(), 10)); err != nil {
		panic(err)
	}
}
