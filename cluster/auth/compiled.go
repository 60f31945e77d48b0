package auth

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/internal/pcre"
)

// compileHook is part of the Grants that keep compiled patterns.
type compileHook struct{ changed atomic.Pointer[func()] }

func (h *compileHook) onCompile(changed func()) { h.changed.Store(&changed) }

func (h *compileHook) notify() {
	if changed := h.changed.Load(); changed != nil {
		(*changed)()
	}
}

// OnCompile calls changed now, and whenever Compiled may have another result. It replaces the
// function of an earlier call. changed must not block or check a permission.
func (id *Identity) OnCompile(changed func()) {
	for _, g := range []Grants{id.Grants, id.Latest().Grants} {
		if h, ok := g.(interface{ onCompile(func()) }); ok {
			h.onCompile(changed)
		}
	}
	changed()
}

// Compiled returns the patterns that id keeps in memory, some perhaps repeatedly. It does not block.
func (id *Identity) Compiled() []*pcre.Shared {
	switch g := id.Latest().Grants.(type) {
	case *storedGrants:
		return g.compiled()
	case *ruleGrants:
		return g.compiled()
	}
	return nil
}

func (s *storedGrants) compiled() (list []*pcre.Shared) {
	if g := s.last.Load(); g != nil {
		list = appendCompiled(list, g.patterns)
	}
	if topics := s.topics.Load(); topics != nil {
		for _, g := range *topics {
			list = appendCompiled(list, g.patterns)
		}
	}
	return list
}

func (g *ruleGrants) compiled() (list []*pcre.Shared) {
	v := g.last.Load()
	if v == nil {
		return nil
	}
	for _, r := range v.rules {
		list = appendCompiled(list, r.names)
		for _, topic := range r.topics {
			list = appendCompiled(list, *topic)
		}
	}
	return list
}

func appendCompiled(list []*pcre.Shared, patterns [3]pattern) []*pcre.Shared {
	for _, p := range patterns {
		if p.expr != nil {
			list = append(list, p.expr)
		}
	}
	return list
}
