// Package ctl has brokerctl's own commands. Most are a noun and a verb, such as "queues list". Each
// noun has a file, in which its commands are values of type Verb.
package ctl
