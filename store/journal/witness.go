package journal

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"time"

	"github.com/brokerd/brokerd/internal/diskread"
)

// Loss says whether the journal still has everything that it has reported as durable. A greater
// value is worse.
type Loss uint8

const (
	// Whole means that nothing is missing.
	Whole Loss = iota
	// Unsure means that the machine went down while the journal was open. No damage is visible, but
	// damage to the writes of the last witnessTime would look like a torn write.
	Unsure
	// Lost means that durable writes are missing, or the witness is.
	Lost
)

// witness says how far the journal is durable. The files alone cannot: a damaged end looks like a
// write that never completed. It is updated after each sync and before anyone is told of that sync,
// so it is never ahead of the files. The update goes to the page cache, which survives the process.
// Only a power cut can leave the witness behind.
//
// Its file is one sector: these fields in little endian, their CRC-32C, and zeros.
type witness struct {
	ID     [idLen]byte
	Run    uint64 // see Journal.Run
	Boot   uint64 // Disk.Boot of that run
	Write  uint64 // number of the last durable write
	End    int64  // where that ends in its file
	Oldest uint64 // no file with a lower number is needed, whatever checkpoints say; see salvage
	Closed bool   // nothing was written after this
	Loss   Loss   // stays until Journal.ClearLoss
}

const (
	// witnessName is in a folder, because earlier releases refuse other files beside their own.
	witnessName = "synced/witness"
	witnessLen  = 512 // no multiple of blockLen, so that osFile writes to the page cache
	// witnessTime is how long after an update the witness is synced.
	witnessTime = time.Second
)

func (v *witness) encode(buf []byte) []byte {
	le := binary.LittleEndian
	buf = append(buf[:0], v.ID[:]...)
	for _, n := range [...]uint64{v.Run, v.Boot, v.Write, uint64(v.End), v.Oldest} {
		buf = le.AppendUint64(buf, n)
	}
	closed := byte(0)
	if v.Closed {
		closed = 1
	}
	buf = append(buf, closed, byte(v.Loss))
	return le.AppendUint32(buf, crc32.Checksum(buf, castagnoli))
}

// readWitness returns the witness, with the loss that it shows by itself. Run is 0 if there is
// none, as in a new journal or one of an earlier release.
func readWitness(o *Options) (v witness, err error) {
	f, err := o.Disk.Open(witnessName)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return v, err
	}
	if err == nil {
		defer f.Close()
		b := make([]byte, witnessLen)
		if _, err := f.ReadAt(b, 0); diskread.Failed(err) {
			return v, err
		}
		n, err := binary.Decode(b, binary.LittleEndian, &v)
		if err != nil || crc32.Checksum(b[:n], castagnoli) != binary.LittleEndian.Uint32(b[n:]) {
			o.Logger.Error("the journal is damaged", "error", "its witness file has a wrong checksum")
			return witness{Loss: Lost}, nil
		}
		if !v.Closed && (v.Boot == 0 || v.Boot != o.Disk.Boot()) {
			v.Loss = max(v.Loss, Unsure)
		}
	}
	if v.Run < o.LastRun {
		o.Logger.Error("the journal is damaged", "error", "it was deleted, or replaced with an older copy")
		v.Loss = Lost
	}
	return v, nil
}

// replace durably writes the witness to a new file.
func (v *witness) replace(d Disk) (File, error) {
	return d.Create(witnessName, v.encode(nil), witnessLen)
}

// beginRun checks the last write found, which is durable, against the witness, and then resets the
// witness to it.
func (w *writer) beginRun(t tail) (err error) {
	v, o := &w.witness, &w.j.opt
	if v.Write > 0 && (v.ID != w.id || t.write < v.Write || t.write == v.Write && t.end < v.End) {
		o.Logger.Error("the journal is damaged", "error", "writes that were synced are missing at its end", "last_found", t.write, "last_synced", v.Write)
		v.Loss = Lost
	}
	if len(w.files) == 0 {
		v.Oldest = 0
	}
	*v = witness{ID: w.id, Run: max(v.Run, o.LastRun) + 1, Boot: o.Disk.Boot(), Write: t.write, End: t.end, Oldest: v.Oldest, Loss: v.Loss}
	w.j.run, w.j.loss = v.Run, v.Loss
	w.witnessFile, err = v.replace(o.Disk)
	return err
}

// saveWitness writes the witness, and syncs it now or within witnessTime.
func (w *writer) saveWitness(sync bool) {
	if w.failed != nil {
		return
	}
	w.witnessBuf = w.witness.encode(w.witnessBuf)
	w.store(w.witnessFile, witnessName, w.witnessBuf, 0, sync)
	if !sync {
		w.tendSoon()
	}
}

// Run counts how often the journal was opened. The caller keeps it elsewhere, for Options.LastRun.
func (j *Journal) Run() uint64 { return j.run }

// Loss returns what Open has found. Later runs report it too, until ClearLoss.
func (j *Journal) Loss() Loss { return j.loss }

// ClearLoss notes that the caller has durably acted on Loss.
func (j *Journal) ClearLoss() error {
	return j.call(func(w *writer) {
		w.witness.Loss = Whole
		w.saveWitness(true)
	})
}
