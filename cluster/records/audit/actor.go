package audit

import "context"

// Actor is who causes the changes and logins of a context. The zero value is the broker itself.
type Actor struct {
	User, Address, Protocol string
	// Request, for a call of the admin API, returns the entry that the call itself will leave.
	Request func() Entry
	// Removed, for such a call, collects the Entry.Removed of that entry.
	Removed *Tally
}

type actorKey struct{}

// WithActor returns a context that acts for a.
func WithActor(ctx context.Context, a Actor) context.Context {
	return context.WithValue(ctx, actorKey{}, a)
}

// ActorOf returns the Actor set by WithActor, or the zero value.
func ActorOf(ctx context.Context) Actor {
	a, _ := ctx.Value(actorKey{}).(Actor)
	return a
}

// Sign returns e with a as its author.
func (a Actor) Sign(e Entry) Entry {
	e.User, e.Address, e.Protocol = a.User, a.Address, a.Protocol
	return e
}
