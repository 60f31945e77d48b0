// Package ldap logs users in at an LDAP directory. A password is checked by a bind, to a name that
// comes from a pattern or a search. Rights come either from rules about the user's groups, which
// are read at the login, or from queries in RabbitMQ's language, which run for each new question.
//
// [Directory] is an auth.Provider and is safe for concurrent use. It caches only connections,
// follows no referral, and escapes every value that it puts into a DN or a filter.
package ldap
