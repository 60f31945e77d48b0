// Package testfront has the doubles that the tests of frontend and its protocols share: a client
// that speaks raw AMQP 0-9-1 frames, sockets, queues, and a vhost without a broker. It does not
// import frontend, so that package's own tests can use it.
package testfront
