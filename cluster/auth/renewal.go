package auth

import "sync/atomic"

// renewable implements Grants by those of a connection's latest login.
type renewable struct {
	compileHook
	latest atomic.Pointer[Identity]
}

// Renewable returns a copy of id whose rights Renew and Expire can change.
func (id *Identity) Renewable() *Identity {
	c, r := *id, new(renewable)
	r.latest.Store(id)
	c.Grants = r
	return &c
}

// Latest returns the identity that was last passed to Renew, or else that of the login.
func (id *Identity) Latest() *Identity {
	if r, ok := id.Grants.(*renewable); ok {
		return r.latest.Load()
	}
	return id
}

// Renew gives a Renewable identity the rights of next, a later login of the same user.
func (id *Identity) Renew(next *Identity) {
	r := id.Grants.(*renewable)
	r.latest.Store(next)
	if changed := r.changed.Load(); changed != nil {
		next.OnCompile(*changed)
	}
}

// Expire takes all rights from a Renewable identity until the next Renew.
func (id *Identity) Expire() { id.Renew(&Identity{Expires: id.Latest().Expires}) }

// AllowsVHost implements Grants.
func (r *renewable) AllowsVHost(vhost string) bool { return r.latest.Load().AllowsVHost(vhost) }

// Allows implements Grants.
func (r *renewable) Allows(op Operation, on Resource) bool { return r.latest.Load().Allows(op, on) }

// AllowsSome implements Grants.
func (r *renewable) AllowsSome(op Operation, vhost string) bool {
	g := r.latest.Load().Grants
	return g != nil && g.AllowsSome(op, vhost)
}

// AllowsTopic implements Grants.
func (r *renewable) AllowsTopic(op Operation, exchange Resource, key []byte) bool {
	g := r.latest.Load().Grants
	return g != nil && g.AllowsTopic(op, exchange, key)
}
