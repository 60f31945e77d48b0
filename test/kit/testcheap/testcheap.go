// Package testcheap makes brokers cheap to start in a test program that imports it, unless that runs
// benchmarks: password hashes are weak, and temporary directories are in memory.
package testcheap

import (
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testdir"
)

func init() {
	if !testchecks.Benchmarking() {
		meta.UseCheapHashes()
		testdir.PreferMemory()
	}
}
