package definitions

import (
	"encoding/json"
	"fmt"
	"io"
)

// Count counts the steps.
func (p Plan) Count() (c Counts) {
	for i := range p {
		*c.of(p[i].Action)++
	}
	return c
}

// Empty says that the cluster matches the definitions already: there is nothing but Unchanged.
func (p Plan) Empty() bool {
	c := p.Count()
	return c.Create+c.Update+c.Delete+c.Conflict == 0
}

// String returns the counts in words.
func (c Counts) String() string {
	s := fmt.Sprintf("%d to create, %d to update, %d to delete, %d unchanged", c.Create, c.Update, c.Delete, c.Unchanged)
	if c.Conflict > 0 {
		s += fmt.Sprintf(", %d in conflict", c.Conflict)
	}
	return s
}

// WriteText writes one line per step but those unchanged, then the counts.
func (p Plan) WriteText(w io.Writer) error {
	for i := range p {
		if p[i].Action == Unchanged {
			continue
		}
		if _, err := fmt.Fprintln(w, p[i].String()); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintln(w, p.Count())
	return err
}

// MarshalJSON returns the counts, and the steps but those unchanged.
func (p Plan) MarshalJSON() ([]byte, error) {
	out := struct {
		Counts Counts  `json:"counts"`
		Steps  []*Step `json:"steps"`
	}{p.Count(), []*Step{}}
	for i := range p {
		if p[i].Action != Unchanged {
			out.Steps = append(out.Steps, &p[i])
		}
	}
	return json.Marshal(out)
}

// Count returns the number of definitions of one kind; operator policies count as policies.
func (d *Definitions) Count(k Kind) int { return len(d.items[k]) }
