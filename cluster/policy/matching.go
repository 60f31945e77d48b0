package policy

// Matching names the policies and operator policies whose patterns match a name, whatever they
// apply to.
func (s *Set) Matching(name string) (list []Origin) {
	for _, t := range []*table{&s.users, &s.operators} {
		for _, p := range t.match(nil, all, name) {
			list = append(list, p.origin())
		}
	}
	return list
}
