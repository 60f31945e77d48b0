package queue

import "slices"

// Scan reads the ready messages of a queue once, from any node, in the order of PeekForward. It
// leaves out those that arrive after it has reached their priority, so it always ends.
type Scan struct {
	Handle Handle

	at   *uint64
	last *uint64 // offset of the last message to read in the current subqueue
	over bool
}

// Next returns up to n messages, and none only at the end. Errors: those of Querier.
func (s *Scan) Next(n int) (list []Peeked, _ error) {
	for len(list) == 0 && !s.over {
		page, err := s.browse(PeekFrom{At: s.at}, n)
		if s.over = len(page) == 0; s.over {
			return nil, err
		}
		end := page[0].Offset | serialMask // of the subqueue
		if s.last == nil || *s.last|serialMask != end {
			tail, err := s.browse(PeekFrom{Order: PeekBackward, At: &end}, 1)
			if err != nil {
				return nil, err
			}
			if s.last = new(page[0].Offset); len(tail) > 0 && tail[0].Offset <= end {
				*s.last = tail[0].Offset
			}
		}
		list, s.at = page, new(page[len(page)-1].Offset+1)
		if i := slices.IndexFunc(page, func(m Peeked) bool { return m.Offset > *s.last || m.Offset|serialMask != end }); i >= 0 {
			list, s.at = page[:i], &end
		}
	}
	return list, nil
}

func (s *Scan) browse(from PeekFrom, n int) ([]Peeked, error) {
	a, err := Ask(s.Handle, nil, Query{Kind: QueryBrowse, From: from, Limit: n})
	return a.Messages, err
}
