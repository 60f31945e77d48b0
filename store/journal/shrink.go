package journal

import (
	"slices"
	"time"
)

// quietTime is how long after starting a file the journal counts as busy.
const quietTime = 2 * time.Second

// Shrink removes the files that no log needs, except for those that the next write would create
// again. It needs no free space. It removes none of a busy journal, which is about to reuse them.
func (j *Journal) Shrink() {
	var trimmed removal
	_ = j.call(func(w *writer) { // Trouble reports a failure
		if w.commit(j.take()); time.Since(w.began) < quietTime {
			return
		}
		w.collectMade()
		w.release()
		keep := int(j.reserve.Load())
		if w.halfFull() {
			keep++
		}
		w.trim(keep)
		trimmed = w.trimmed
	})
	trimmed.wait()
}

// rest is the gradual form of Shrink, which an idle journal does by itself.
func (w *writer) rest() {
	w.commit(w.j.take())
	w.release()
	if totalSize(w.free) > idleFree*w.j.FileSize() {
		w.trim(max(len(w.free)-1, idleFree))
	}
	w.idle.Reset(idleTime)
}

// release frees the files that no log needs. Only the start of a file can record that, so it starts
// one early, provided that this saves a file. It runs between two commits.
func (w *writer) release() {
	last := w.files[len(w.files)-1]
	w.since = last
	empty := !slices.ContainsFunc(w.j.all(), func(l *Log) bool { return l.oldest() != nil })
	saved := slices.Index(w.files, w.oldest())
	if !empty {
		saved-- // the current file stays beside the new one
	}
	if w.halfFull() {
		saved++ // see prepare
	}
	// A closed file names a free one, which must not be removed before another is started.
	if w.failed != nil || saved <= 0 && !w.closed() {
		return
	}
	next := w.reuse(w.roomFor(0))
	if next == nil || !w.end(next) {
		return
	}
	var replaced []*file
	if empty { // the checkpoint names its own file as the oldest
		replaced, w.files = w.files, nil
	}
	w.begin(next, last.number)
	if w.sync(); w.failed != nil {
		w.files = append(replaced, w.files...)
		return
	}
	w.recycle(replaced, next)
	w.began = time.Time{}
}

// Span returns the greatest [Log.Span] of all logs.
func (j *Journal) Span() (span int64) {
	for _, l := range j.all() {
		span = max(span, l.Span())
	}
	return span
}

// Bytes returns the sum of [Log.Bytes] over all logs.
func (j *Journal) Bytes() (bytes int64) {
	for _, l := range j.all() {
		bytes += l.Bytes()
	}
	return bytes
}
