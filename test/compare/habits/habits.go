package main

import (
	"crypto/rand"

	amqp "github.com/rabbitmq/amqp091-go"
)

// habit is a step that an application repeats.
type habit struct {
	name, title   string
	prepare, step func(*app) // prepare may be nil
}

// working returns the preparation of a consumer that is behind by some jobs.
func working(jobs, least, prefetch int) func(*app) {
	return func(a *app) {
		a.store(jobs, least)
		a.subscribe(prefetch)
	}
}

var habits = []habit{
	{"script", "connect, declare, publish and close", nil, func(a *app) {
		conn := must(amqp.Dial(a.uri))
		ch := must(conn.Channel())
		a.declare(ch)
		a.post(ch)
		succeed(conn.Close())
	}},
	{"unpooled", "a channel for two publishes", nil, func(a *app) {
		ch := must(a.conn.Channel())
		a.post(ch)
		a.post(ch)
		succeed(ch.Close())
	}},
	{"cautious", "a declare before each publish", nil, func(a *app) {
		a.declare(a.ch)
		a.post(a.ch)
	}},
	{"atomic", "a transaction that replaces two messages", func(a *app) {
		working(6, smallJob, 4)(a)
		succeed(a.ch.Tx())
	}, func(a *app) {
		for range 2 {
			a.post(a.ch)
			a.finish()
		}
		succeed(a.ch.TxCommit())
	}},
	{"poll", "get, publish and acknowledge", func(a *app) { a.store(500, smallJob) }, func(a *app) {
		d, found, err := a.ch.Get(a.queue, false)
		succeed(err)
		if found {
			a.post(a.ch)
			succeed(d.Ack(false))
		}
	}},
	{"chain", "prefetch 1, and each job publishes another", working(500, smallJob, 1), func(a *app) {
		a.finish()
		a.post(a.ch)
	}},
	{"postpone", "reject, with a dead letter to the same queue", working(100, smallJob, 20), func(a *app) {
		succeed((<-a.deliveries).Reject(false))
	}},
	{"once", "a consumer for each message", nil, func(a *app) {
		a.post(a.ch)
		a.subscribe(1)
		a.finish()
		succeed(a.ch.Cancel(a.queue, false))
	}},
	{"follow", "bind and unbind a key", nil, func(a *app) {
		key := rand.Text()
		succeed(a.ch.QueueBind(a.queue, key, "amq.direct", false, nil))
		succeed(a.ch.QueueUnbind(a.queue, key, "amq.direct", nil))
	}},
	{"files", "confirmed bodies of 0.2 to 3 MiB", working(1, largeJob, 1), func(a *app) {
		a.store(1, largeJob)
		a.finish()
	}},
	{"documents", "confirmed bodies of 100 KiB behind a short backlog", func(a *app) {
		a.storeEach(2, message, document)
		a.subscribe(1)
	}, func(a *app) {
		a.storeEach(1, message, document)
		a.finish()
	}},
}

// deviceHabits use MQTT, where the broker chooses the type of any queue.
var deviceHabits = []habit{
	{"session", "QoS 1 to a persistent session on another node", func(a *app) {
		a.connectDevice()
		a.follow()
	}, func(a *app) {
		a.report(false)
		<-a.device.received
	}},
	{"retained", "a retained message with QoS 1", (*app).connectDevice, func(a *app) { a.report(true) }},
}
