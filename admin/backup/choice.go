package backup

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// ErrAmbiguous refuses to guess which backup of a series is meant.
var ErrAmbiguous = errors.New("the series has backups of different clusters or virtual hosts")

// entry is a backup of a series.
type entry struct {
	Info
	source Source
	err    error // why it has no Info
}

// readEntries reads the descriptions of backups.
func readEntries(sources []Source) (list []*entry) {
	for _, source := range sources {
		b, err := OpenIn(source)
		if err == nil && !b.Info.Origin.known() {
			b.Info.Origin.Nodes, err = b.leaders()
		}
		e := &entry{source: source, err: err}
		if err == nil {
			e.Info = b.Info
		}
		list = append(list, e)
	}
	return list
}

func (e *entry) String() string {
	return fmt.Sprintf("%s (%d messages, of %s)", e.source, e.Messages, e.Created.Format(time.RFC3339))
}

// covers reports whether e was made of all that belongs to a vhost, or to the cluster for "".
func (e *entry) covers(vhost string) bool { return e.VHost == "" || e.VHost == vhost }

// replacedBy reports whether a later backup makes e dispensable.
func (e *entry) replacedBy(later *entry) bool {
	if later.err != nil || !later.covers(e.VHost) || (later.Incomplete && !e.Incomplete) {
		return false
	}
	blank := !e.Origin.known() && e.Messages == 0
	return blank || e.Origin.same(later.Origin)
}

// rivalOf returns the latest backup in list of a cluster that the one of e has not succeeded, or nil.
func rivalOf(e *entry, list []*entry) *entry {
	for _, other := range slices.Backward(list) {
		foreign := e.Origin.known() && other.Origin.known() && !e.Origin.same(other.Origin)
		if foreign && other.Created.After(e.Origin.Restored) && !linked(other, e, list) {
			return other
		}
	}
	return nil
}

// linked reports whether a third backup shows that two are of one cluster.
func linked(a, b *entry, list []*entry) bool {
	return slices.ContainsFunc(list, func(e *entry) bool { return e.err == nil && e.Origin.same(a.Origin) && e.Origin.same(b.Origin) })
}

// Choice picks the backup that a series stands for: the latest complete one. A cluster that has
// started empty in the place of a lost one adds backups too, and those must not pass for the latest.
type Choice struct {
	// Target returns the cluster that the backup is restored into. It is nil for any other use.
	Target func() (Origin, error)
	Full   bool         // the restore is of the whole cluster
	VHost  string       // the only one that is needed, or ""
	Warn   func(string) // explains a choice that is not obvious; may be nil
}

// among chooses one of at least one backup, which are in the order of their creation.
func (c Choice) among(sources []Source) (Source, error) {
	list, err := c.covering(readEntries(sources))
	if err != nil {
		return nil, err
	}
	latest := list[len(list)-1]
	if latest.err != nil { // its reader reports that
		return latest.source, nil
	}
	latest, err = c.ofCluster(latest, list)
	if err != nil {
		return nil, err
	}
	if !latest.Incomplete {
		return latest.source, nil
	}
	for _, e := range slices.Backward(list) {
		if e.err == nil && !e.Incomplete && e.Origin.same(latest.Origin) {
			c.warn("%s is incomplete, so the last complete backup is used: %s", latest, e)
			return e.source, nil
		}
	}
	return latest.source, nil
}

// covering leaves out the backups of single vhosts that lack something which is needed. A series that
// has no others stands for its vhost.
func (c Choice) covering(all []*entry) ([]*entry, error) {
	list := slices.DeleteFunc(slices.Clone(all), func(e *entry) bool { return e.err == nil && !e.covers(c.VHost) })
	latest := all[len(all)-1]
	if slices.ContainsFunc(list, func(e *entry) bool { return e.err == nil }) {
		if list[len(list)-1] != latest {
			c.warn("%s has only vhost '%s', and is passed over", latest, latest.VHost)
		}
		return list, nil
	}
	other := slices.IndexFunc(all, func(e *entry) bool { return e.err == nil && e.VHost != latest.VHost })
	if c.Full && latest.err == nil && other >= 0 {
		return nil, fmt.Errorf("%w: none is of the whole cluster, so choose one with --vhost, such as '%s' or '%s'",
			ErrAmbiguous, all[other].VHost, latest.VHost)
	}
	return all, nil
}

// ofCluster returns the latest backup of the cluster that is meant.
func (c Choice) ofCluster(latest *entry, list []*entry) (*entry, error) {
	const alsoHas = "%s is used, but the series also has a backup of another cluster: %s"
	rival := rivalOf(latest, list)
	if rival == nil {
		return latest, nil
	}
	if c.Target == nil {
		c.warn(alsoHas, latest, rival)
		return latest, nil
	}
	target, err := c.Target()
	if err != nil {
		return nil, err
	}
	own := func(e *entry) bool { return e.Origin.known() && e.Origin.same(target) }
	switch {
	case own(latest) && c.Full && latest.Messages == 0:
		c.warn("%s is of this new cluster itself, and is passed over", latest)
		return c.ofCluster(rival, slices.DeleteFunc(slices.Clone(list), own))
	case own(latest) && !c.Full && latest.Messages > 0:
		c.warn(alsoHas, latest, rival)
		return latest, nil
	}
	return nil, fmt.Errorf("%w: name the one to restore, %s or %s", ErrAmbiguous, rival, latest)
}

func (c Choice) warn(format string, args ...any) {
	if c.Warn != nil {
		c.Warn(fmt.Sprintf(format, args...))
	}
}
