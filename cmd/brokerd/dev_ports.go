package main

import (
	"fmt"
	"math"
	"net"
	"strconv"

	"github.com/brokerd/brokerd/internal/ports"
)

const devHTTP = 15672

// devRequired are the ports of the first node, by section. The other nodes count up from there.
var devRequired = map[string]int{"amqp": 5672, "stream": 5552, "cluster": 7672, "admin": 8672, "http": devHTTP}

// devOptional are the first ports, by section, of the listeners that the cluster can do without.
// The customary WebSocket ports leave no room to count up, as they lie among the HTTP ports.
var devOptional = map[string]int{"mqtt": 1883, "stomp": 61613, "web_stomp": 15611, "web_mqtt": 15621, "web_amqp": 15631}

// address returns the address of node i. The offset moves a port down if there is no room above it.
func (d *dev) address(port, i int) string {
	moved := port + d.ports
	if moved+d.nodes-1 > math.MaxUint16 {
		moved = port - d.ports
	}
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(moved+i))
}

// checkPorts finds out before anything is started whether the ports are free, and sets d.listeners.
func (d *dev) checkPorts() error {
	var held []net.Listener // until the end, so that no port is chosen twice
	defer func() {
		for _, l := range held {
			_ = l.Close()
		}
	}()
	hold := func(address string) error {
		l, err := net.Listen("tcp", address)
		if err == nil {
			held = append(held, l)
		}
		return err
	}
	d.listeners = make(map[string][]string)
	for i := range d.nodes {
		for section, port := range devRequired {
			d.listeners[section] = append(d.listeners[section], d.address(port, i))
			if err := hold(d.address(port, i)); err != nil {
				return fmt.Errorf("%w (--port-offset moves all ports)", err)
			}
		}
	}
	for section, port := range devOptional {
		d.listeners[section] = make([]string, d.nodes)
		for i := range d.nodes {
			address := d.address(port, i)
			if customary := d.address(ports.Of(section).Port, 0); i == 0 && hold(customary) == nil {
				address = customary
			} else if err := hold(address); err != nil {
				d.say(i, fmt.Sprintf("runs without %s: %v", ports.Of(section).Purpose, err))
				continue
			}
			d.listeners[section][i] = address
		}
	}
	return nil
}

// printOptional lists the optional listeners of all nodes. d.mu is held.
func (d *dev) printOptional() {
	for _, k := range ports.All {
		line := ""
		for _, address := range d.listeners[k.Section] {
			if address != "" && k.Web() {
				address = "ws://" + address + "/ws"
			}
			line += "  " + address
		}
		if devOptional[k.Section] != 0 {
			fmt.Fprintf(d.out, "    %-22s%s\n", k.Purpose, line)
		}
	}
}
