package spans

import "container/list"

// tenant is whose spans count together.
type tenant struct{ vhost, user string }

// shares is a bounded collection. When it is full, the tenant with the most items loses its oldest.
type shares[T any] struct {
	limit, len int
	of         map[tenant]*list.List // of T, oldest first; none is empty
}

// add returns the place of v, and the item that had to go if the collection was full.
func (s *shares[T]) add(t tenant, v T) (at *list.Element, lost T, full bool) {
	if full = s.len == s.limit; full {
		largest := s.largest(t)
		lost = s.remove(largest, s.of[largest].Front())
	}
	if s.of == nil {
		s.of = map[tenant]*list.List{}
	}
	if s.of[t] == nil {
		s.of[t] = list.New()
	}
	s.len++
	return s.of[t].PushBack(v), lost, full
}

func (s *shares[T]) remove(t tenant, at *list.Element) T {
	l := s.of[t]
	if s.len--; l.Len() == 1 {
		delete(s.of, t)
	}
	return l.Remove(at).(T)
}

// largest returns the tenant with the most items, and t in a tie.
func (s *shares[T]) largest(t tenant) tenant {
	most := 0
	if l := s.of[t]; l != nil {
		most = l.Len()
	}
	for other, l := range s.of {
		if 2*most >= s.len {
			break
		}
		if l.Len() > most {
			t, most = other, l.Len()
		}
	}
	return t
}

// take removes up to n items, from the tenants in turn.
func (s *shares[T]) take(n int) (items []T) {
	for s.len > 0 {
		for t, l := range s.of {
			if len(items) == n {
				return items
			}
			items = append(items, s.remove(t, l.Front()))
		}
	}
	return items
}
