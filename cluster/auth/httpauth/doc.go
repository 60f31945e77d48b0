// Package httpauth asks an HTTP service about users and their rights. It sends the four requests of
// RabbitMQ's HTTP backend, so a service written for that works unchanged; docs/logins.md lists them.
//
// [Service] is an auth.Provider and is safe for concurrent use. It caches nothing, follows no
// redirect and uses no proxy, so a password goes only to the configured address.
package httpauth
