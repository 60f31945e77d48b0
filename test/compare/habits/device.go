package main

import (
	"net"
	"net/url"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

// device is the MQTT side of an application. Its topic is the name of the application's queue.
type device struct {
	client   mqtt.Client
	received chan struct{} // gets a value for each delivery to the session of follow
}

// dialMQTT connects to the default MQTT port of the node at an AMQP URI.
func dialMQTT(uri, id string, clean bool) mqtt.Client {
	address := net.JoinHostPort(must(url.Parse(uri)).Hostname(), "1883")
	options := mqtt.NewClientOptions().AddBroker(address).SetUsername("guest").SetPassword("guest")
	client := mqtt.NewClient(options.SetClientID(id).SetCleanSession(clean))
	await(client.Connect())
	return client
}

func await(t mqtt.Token) {
	t.Wait()
	succeed(t.Error())
}

func (a *app) connectDevice() { a.device.client = dialMQTT(a.uri, a.queue, true) }

// follow subscribes to the device's topic with a persistent session on the next node.
func (a *app) follow() {
	a.device.received = make(chan struct{}, 1)
	session := dialMQTT(a.nextURI, a.queue+"-session", false)
	await(session.Subscribe(a.queue, 1, func(mqtt.Client, mqtt.Message) { a.device.received <- struct{}{} }))
}

// report publishes a small job with QoS 1, and waits for its PUBACK.
func (a *app) report(retain bool) {
	await(a.device.client.Publish(a.queue, 1, retain, job(smallJob).Body))
}
