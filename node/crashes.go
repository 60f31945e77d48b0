package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"
)

// keptStarts bounds the times in startsFile.
const keptStarts = 20

// startsFile lists the starts since the last graceful shutdown, so each but the first followed a
// crash. Only the doctor depends on it. It is not synced, and may be missing or damaged.
func startsFile(dir string) string { return filepath.Join(dir, "starts.json") }

// noteStart adds this start to startsFile, and sets n.crashes.
func (n *Node) noteStart() {
	var starts []time.Time
	file := startsFile(n.dir.Path())
	if b, err := os.ReadFile(file); err != nil || json.Unmarshal(b, &starts) != nil {
		starts = nil
	}
	starts = append(starts[max(0, len(starts)-keptStarts):], n.began)
	n.crashes = starts[1:]
	b, _ := json.Marshal(starts) // the times are valid
	if err := os.WriteFile(file, b, 0o640); err != nil {
		n.log.Debug("a crash of this run will not be counted", "error", err)
	}
}
