package meta

// Draft applies commands to a private copy of a State, to learn what they would do. The IDs that it
// gives to new objects are not those that they will get. One goroutine may use it.
type Draft struct {
	t    *txn
	view State
}

// NewDraft returns a draft that begins as s. If s is nil, it begins empty, with the newest behaviour.
func NewDraft(s *State) *Draft {
	if s == nil {
		s = newState()
		s.version = CommandVersion
	}
	return &Draft{t: newTxn(s), view: *s}
}

// Apply changes the draft, unless c fails.
func (d *Draft) Apply(c Command) (Result, error) {
	d.t.changes = nil
	r, err := c.apply(d.t)
	d.view = *d.t.commit(d.view.index)
	return r, err
}

// Changes returns what the last Apply has changed. The caller may keep it.
func (d *Draft) Changes() []Change { return d.t.changes }

// State returns the draft as it is. Unlike other states, it changes with the next Apply, which must
// not be called during an iteration.
func (d *Draft) State() *State { return &d.view }
