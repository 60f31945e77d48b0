package meta

// versionOfEnvelopes is the first version whose nodes can read records with envelopes.
const versionOfEnvelopes = 11

// EnableEnvelopes returns a command whose only effect is that [State.AllowsEnvelopes] becomes true.
// Any command of that version has this effect; this one drops group 0, which never exists.
func EnableEnvelopes() Command { return DropReplicaGroup{} }

// AllowsEnvelopes reports whether records may have an envelope (see block.Record). It is true once
// a command of versionOfEnvelopes has been committed. The leader accepts such a command only if all
// nodes know that version, and older releases cannot load the metadata afterwards.
func (s *State) AllowsEnvelopes() bool { return s.version >= versionOfEnvelopes }
