//go:build !linux

package segment

func (osFile) WriteBack(_, _ int64) {}

func (osFile) Evict(_, _ int64) {}

func (osFile) Discard(_, _ int64) {}
