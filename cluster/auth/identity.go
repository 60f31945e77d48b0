package auth

import (
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Operation is one of RabbitMQ's three kinds of access to an exchange or queue.
type Operation uint8

// The operations.
const (
	Configure Operation = iota // declare and delete
	Write                      // publish, or be the destination of a binding
	Read                       // consume and purge, or be the source of a binding
)

// String returns the name that error messages use.
func (o Operation) String() string { return [...]string{"configure", "write", "read"}[o] }

// Resource names an exchange or a queue.
type Resource struct {
	Kind        string // "exchange" or "queue"
	Name, VHost string
}

// Grants are the permissions that a backend gives to one identity. The answers may change over
// time. The methods must be safe for concurrent use. They block only if Identity.Asks.
type Grants interface {
	// AllowsVHost reports whether the identity may connect to vhost and list its contents.
	AllowsVHost(vhost string) bool
	// Allows reports whether the identity may perform op on r.
	Allows(op Operation, r Resource) bool
	// AllowsSome reports whether op might be allowed on any resource in vhost. It is a hint for
	// user interfaces and grants nothing.
	AllowsSome(op Operation, vhost string) bool
	// AllowsTopic reports whether the identity may publish (Write) or bind (Read) with a routing
	// key on an exchange. It narrows Allows, and counts only for topic exchanges. It must not
	// retain key.
	AllowsTopic(op Operation, exchange Resource, key []byte) bool
}

// TopicWildcard is implemented by Grants that can spare a publisher the check of each routing key.
type TopicWildcard interface {
	// AllowsAllTopics returns true only if AllowsTopic would for every key. It does not block.
	AllowsAllTopics(op Operation, exchange Resource) bool
}

// Identity is an authenticated client. It is immutable once the login has returned.
type Identity struct {
	// Name is unique only within Namespace. It confers no rights.
	Name string
	// Backend is the name of the backend that gives the rights. The Chain sets it.
	Backend string
	// Realm tells apart the providers of a backend that has several. It is printable ASCII.
	Realm string
	// Via is the name of the backend that checked the secret, if that is another. The Chain sets it.
	Via string
	// Expires is when the rights end, leeway included. The zero time means never.
	Expires time.Time
	// Tags are the roles at the time of the login, such as "monitoring".
	Tags []string
	// Grants are the permissions in virtual hosts. Nil allows nothing.
	Grants Grants

	users    *Users         // set only for a user that is stored in the metadata
	atLogin  *meta.User     // set with users
	first    *Identity      // what Via gave
	repeat   *repeatedLogin // see Credentials.Repeatable
	remote   bool           // a provider gives the rights
	elevated bool           // see Elevate
}

// Namespace names the set of users among which Name is unique.
func (id *Identity) Namespace() string {
	if id.Realm == "" {
		return id.Backend
	}
	return id.Backend + "/" + id.Realm
}

// Key returns a string that is equal for two identities only if namespace and name are. For a
// stored user it is the user's name, which cannot contain the separator.
func (id *Identity) Key() string {
	if id.Backend == Internal {
		return id.Name
	}
	return id.Namespace() + keySeparator + id.Name
}

const keySeparator = "\x00"

// IsStoredKey reports whether key is the Key of a stored user.
func IsStoredKey(key string) bool { return !strings.Contains(key, keySeparator) }

// KeyTitle returns a Key in readable form: "ann" for a stored user, or "ann (ldap)".
func KeyTitle(key string) string {
	if backend, name, external := strings.Cut(key, keySeparator); external {
		return name + " (" + backend + ")"
	}
	return key
}

// Origin names the link of the chain that accepted the login, such as "ldap" or "ldap+internal".
func (id *Identity) Origin() string {
	if id.Via == "" {
		return id.Backend
	}
	return id.Via + "+" + id.Backend
}

// Asks reports whether a check may wait for a provider, for twice RemoteOptions.Timeout at most.
func (id *Identity) Asks() bool {
	_, ok := id.Latest().Grants.(*askedGrants)
	return ok
}

// Knows reports whether an identity that Asks has a right without waiting. key is for KindTopic.
func (id *Identity) Knows(op Operation, r Resource, key []byte) bool {
	g, ok := id.Latest().Grants.(*askedGrants)
	return ok && g.known(op, r, key)
}

// External reports whether a backend other than Users has had a part in the login.
func (id *Identity) External() bool { return id.Backend != Internal || id.Via != "" }

// Stored returns the identity's current entry in the metadata. It returns nil if the user has been
// deleted or the identity comes from another backend.
func (id *Identity) Stored() *meta.User {
	if id.users == nil {
		return nil
	}
	return id.users.state().User(id.Name)
}

// CurrentTags returns a stored user's tags as they are now, and otherwise those of the login.
func (id *Identity) CurrentTags() []string {
	id = id.Latest()
	if u := id.Stored(); u != nil && id.first != nil {
		return append(slices.Clip(u.Tags), id.first.Tags...)
	} else if u != nil {
		return u.Tags
	}
	return id.Tags
}

// Elevate returns a copy of id that may use every vhost, exchange and queue, as administrators may
// through the admin API. Its tags and topic restrictions stay the same.
func (id Identity) Elevate() *Identity {
	id.elevated = true
	return &id
}

// Elevated reports whether id was returned by Elevate.
func (id *Identity) Elevated() bool { return id.elevated }

// AllowsVHost reports whether id may connect to vhost and list its contents.
func (id *Identity) AllowsVHost(vhost string) bool {
	return id.elevated || id.Grants != nil && id.Grants.AllowsVHost(vhost)
}

// Allows reports whether id may perform op on r.
func (id *Identity) Allows(op Operation, r Resource) bool {
	return id.elevated || id.Grants != nil && id.Grants.Allows(op, r)
}

// RestrictsTopics reports whether Grants.AllowsTopic needs to be asked. It is cheap enough to call
// for every message: one atomic load at most.
func (id *Identity) RestrictsTopics() bool {
	if id.users != nil {
		return id.users.topicPermissions.Load() != 0
	}
	return id.Grants != nil
}

// AllowsAllTopics is that of TopicWildcard for the current grants, or false if they lack it.
func (id *Identity) AllowsAllTopics(op Operation, exchange Resource) bool {
	g, ok := id.Latest().Grants.(TopicWildcard)
	return ok && g.AllowsAllTopics(op, exchange)
}
