package doctor

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/brokerd/brokerd/internal/durable"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/store/volume"
)

// liveData are the entries of a data directory that grow with its use. The node's other files are
// tiny, or are copies that a repair has set aside, which no consumer or purge makes smaller.
var liveData = []string{"messages", "metadata", "replicas"}

// explainDisk says whose files fill the disk, so that nobody purges queues to make room for others.
func (d *diagnosis) explainDisk(f *adminv1.Finding) {
	f.Remedy = "free disk space: consume messages, or enlarge the disk"
	free, size, err := durable.Space(d.DataDir)
	if err != nil {
		return
	}
	own, largest := measureData(d.DataDir)
	own = min(own, size-free) // some may be on another volume
	other := size - free - own
	f.Evidence += fmt.Sprintf("; of %d MiB, the node's data takes up to %d MiB, and other files %d MiB", size>>20, own>>20, other>>20)
	if largest.size >= 1<<20 {
		f.Evidence += fmt.Sprintf("; the largest of those in the data directory is '%s' with %d MiB", largest.name, largest.size>>20)
	}
	if other > own {
		f.Remedy = "free disk space: most is taken by other files than the node's data, so move those away, or enlarge the disk"
	}
	if d.Usage.DiskFree >= 1<<30 {
		f.Remedy += ", or lower store.min_free"
	}
}

// sizedEntry is a file or a directory, with its size in bytes.
type sizedEntry struct {
	name string
	size int64
}

// measureData returns the size of the liveData in dir, and the largest other entry.
func measureData(dir string) (own int64, largest sizedEntry) {
	entries, _ := os.ReadDir(dir) // the check fitness reports a failing disk
	for _, entry := range entries {
		size := sizeOfFiles(filepath.Join(dir, entry.Name()))
		if slices.Contains(liveData, entry.Name()) {
			own += size
		} else if size > largest.size {
			largest = sizedEntry{entry.Name(), size}
		}
	}
	return own, largest
}

// sizeOfFiles leaves out holes, and the files that vanish meanwhile.
func sizeOfFiles(path string) (sum int64) {
	_ = filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			sum += volume.Allocated(info)
		}
		return nil
	})
	return sum
}
