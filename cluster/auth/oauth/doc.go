// Package oauth is the login backend for OAuth 2 access tokens in the form of signed JWTs. Scopes
// mean what they mean to RabbitMQ; docs/oauth.md lists them, and where this package is stricter.
//
// The node puts a [Backend] into its auth.Chain. A login picks a [ResourceServer] by the token's
// audience, verifies the signature with that server's keys, checks issuer and times, collects
// scopes from the claims, and compiles them into grants. A token never says where keys come from.
// Permission checks use only the compiled scopes, so open connections do not need the provider.
//
// [Client] is the other role: it obtains tokens for the management page by the authorization code
// flow with PKCE. It keeps no state between the steps, so each step may run on another node.
//
// The package does not watch the clock after a login. The holder of an identity ends its use at
// Identity.Expires. A goroutine exists only while a document is being fetched. All types are safe
// for concurrent use, and no error or trace contains a token.
package oauth
