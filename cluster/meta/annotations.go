package meta

// versionOfAnnotations is the version since which queues store the annotations of returned messages.
// An older node would take them for deduplication keys.
const versionOfAnnotations = 15

// StoresAnnotations reports whether all nodes can read stored annotations.
func (s *State) StoresAnnotations() bool { return s.checkVersion(versionOfAnnotations) == nil }
