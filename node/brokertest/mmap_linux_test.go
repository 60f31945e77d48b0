package brokertest_test

import (
	"reflect"
	"runtime"
	"sync"
	"testing"
	_ "unsafe" // for go:linkname

	"github.com/brokerd/brokerd/node/brokertest"
)

//go:linkname unixMapper golang.org/x/sys/unix.mapper
var unixMapper *struct {
	_    sync.Mutex
	_    map[*byte][]byte
	mmap func()
}

// TestMmapIsLeftAlone requires that neither the import nor a broker wraps unix.Mmap, as the store of
// brokerd does.
func TestMmapIsLeftAlone(t *testing.T) {
	publish(t, brokertest.Start(t).URL())
	if got := runtime.FuncForPC(reflect.ValueOf(unixMapper.mmap).Pointer()).Name(); got != "golang.org/x/sys/unix.mmap" {
		t.Errorf("unix.Mmap calls %s", got)
	}
}
