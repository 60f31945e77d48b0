package diskread

import (
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
)

// Read is a read of the bytes from From to before To of a file.
type Read struct {
	Name     string
	From, To int64
}

type injection struct {
	prefix string
	fails  func(Read) bool
}

var (
	injections sync.Map     // the keys are *injection
	injecting  atomic.Int32 // their number, which is all that a broker ever looks at
)

// Inject makes the reads in dir for which fails holds return EIO, until stop is called. fails gets
// names relative to dir, with slashes. Only tests call Inject.
func Inject(dir string, fails func(Read) bool) (stop func()) {
	i := &injection{filepath.Clean(dir) + string(filepath.Separator), fails}
	injections.Store(i, nil)
	injecting.Add(1)
	return sync.OnceFunc(func() {
		injections.Delete(i)
		injecting.Add(-1)
	})
}

func injected(r Read) error {
	if injecting.Load() == 0 || r.From == r.To {
		return nil
	}
	for key := range injections.Range {
		i := key.(*injection)
		name, inside := strings.CutPrefix(filepath.Clean(r.Name), i.prefix)
		if inside && i.fails(Read{filepath.ToSlash(name), r.From, r.To}) {
			return ioError(r.Name)
		}
	}
	return nil
}
