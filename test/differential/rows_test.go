//go:build e2e

package differential

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// showRows shows rows of differences.yaml that no random program meets. A step fails if the brokers
// agree, so these rows cannot go stale.
func showRows(g *generator) {
	g.showDeclarations()
	g.showChannels()
	g.showHandshakes()
	g.showRequests()
}

func (g *generator) differ(name string, run func(*side) any) {
	g.steps = append(g.steps, step{text: name, differs: true, run: func(s *side) { s.facts.note("row "+name, run(s)) }})
}

// differOn is differ on a connection of its own, with the name of a queue that is deleted later. An
// error of AMQP counts by its code.
func (g *generator) differOn(name string, run func(ch *amqp.Channel, queue string) any) {
	q := g.newName("q")
	g.own("queues/~/" + q)
	g.differ(name, func(s *side) any {
		conn := must(amqp.Dial(s.uri(s.vhost) + "?heartbeat=120"))
		defer conn.Close()
		return code(run(must(conn.Channel()), q))
	})
}

func code(v any) any {
	switch v := v.(type) {
	case *amqp.Error:
		return v.Code
	case nil:
		return verbatim("ok")
	}
	return v
}

func declare(ch *amqp.Channel, queue, kind string, arguments amqp.Table) error {
	table := amqp.Table{"x-queue-type": kind}
	maps.Copy(table, arguments)
	_, err := ch.QueueDeclare(queue, true, false, false, false, table)
	return err
}

// send publishes to a queue, and reports whether the message was confirmed.
func send(ch *amqp.Channel, queue string, m amqp.Publishing) bool {
	check(ch.Confirm(false))
	return confirmed(must(ch.PublishWithDeferredConfirm("", queue, false, false, m)))
}

func (g *generator) showDeclarations() {
	for _, d := range []struct {
		kind, key string
		value     any
	}{
		{"classic", "x-delivery-limit", 3},
		{"quorum", "x-max-priority", 5}, {"quorum", "x-queue-mode", "lazy"},
	} {
		g.differOn(d.kind+" with "+d.key, func(ch *amqp.Channel, q string) any { return declare(ch, q, d.kind, amqp.Table{d.key: d.value}) })
	}
	g.differOn("invalid x-overflow", func(ch *amqp.Channel, q string) any {
		return fmt.Sprint(declare(ch, q, "classic", amqp.Table{"x-overflow": "odd"}))
	})
	g.differOn("redeclare without a type", func(ch *amqp.Channel, q string) any {
		check(declare(ch, q, "quorum", nil))
		_, err := ch.QueueDeclare(q, true, false, false, false, nil)
		return err
	})
	for _, kind := range []string{"x-consistent-hash", "x-modulus-hash", "x-random", "x-recent-history"} {
		g.differOn("exchange "+kind, func(ch *amqp.Channel, x string) any {
			if err := ch.ExchangeDeclare(x, kind, false, false, false, false, nil); err != nil {
				return err
			}
			return ch.ExchangeDelete(x, false, false)
		})
	}
	g.differOn("exchange amq.lease", func(ch *amqp.Channel, _ string) any {
		check(ch.Confirm(false))
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		if confirmed(must(ch.PublishWithDeferredConfirm("amq.lease", "", false, false, amqp.Publishing{}))) || !ch.IsClosed() {
			return nil
		}
		return next(closed)
	})
}

func (g *generator) showChannels() {
	g.differOn("quorum delete if unused", func(ch *amqp.Channel, q string) any {
		check(declare(ch, q, "quorum", nil))
		_, err := ch.QueueDelete(q, true, false, false)
		return err
	})
	g.differOn("quorum with global qos", func(ch *amqp.Channel, q string) any {
		check(errors.Join(declare(ch, q, "quorum", nil), ch.Qos(1, 0, true)))
		_, err := ch.Consume(q, "", false, false, false, false, nil)
		return err
	})
	g.differOn("quorum get with a single active consumer", func(ch *amqp.Channel, q string) any {
		check(declare(ch, q, "quorum", amqp.Table{"x-single-active-consumer": true}))
		_, _, err := ch.Get(q, true)
		return err
	})
	g.differOn("5 and 5.0", func(ch *amqp.Channel, q string) any {
		check(errors.Join(declare(ch, q, "classic", nil), ch.QueueBind(q, "", "amq.headers", false, amqp.Table{q: int32(5)}), ch.Confirm(false)))
		confirmed(must(ch.PublishWithDeferredConfirm("amq.headers", "", false, false, amqp.Publishing{Headers: amqp.Table{q: 5.0}})))
		return must(ch.QueuePurge(q, false))
	})
	g.differOn("message of 17 MiB", func(ch *amqp.Channel, q string) any {
		check(ch.Confirm(false))
		c, err := ch.PublishWithDeferredConfirm("", q, false, false, amqp.Publishing{Body: make([]byte, 17<<20)})
		return err == nil && confirmed(c)
	})
	g.differOn("nested tables", func(ch *amqp.Channel, q string) any {
		deep := amqp.Table{}
		for range 200 {
			deep = amqp.Table{"k": deep}
		}
		return send(ch, q, amqp.Publishing{Headers: deep})
	})
	g.differOn("expiry behind a live message", func(ch *amqp.Channel, q string) any {
		check(declare(ch, q, "classic", nil))
		for _, expiration := range []string{"", "0"} {
			send(ch, q, amqp.Publishing{Expiration: expiration})
		}
		return must(ch.QueuePurge(q, false))
	})
}

type plainAs string

func (plainAs) Mechanism() string  { return "PLAIN" }
func (p plainAs) Response() string { return string(p) + "\x00guest\x00guest" }

func (g *generator) showHandshakes() {
	for name, config := range map[string]amqp.Config{"frame_max 4096": {FrameSize: 4096}, "authorization identity": {SASL: []amqp.Authentication{plainAs("guest")}}} {
		g.differ(name, func(s *side) any {
			conn, err := amqp.DialConfig(s.uri(s.vhost), config)
			return err == nil && conn.Close() == nil
		})
	}
	for name, header := range map[string]string{"unknown protocol header": "AMQP\x09\x09\x09\x09", "header of 0-8": "AMQP\x01\x01\x08\x00"} {
		g.differ(name, func(s *side) any {
			nc, answer := s.dial(s.amqp), make([]byte, 8)
			check(nc.SetDeadline(time.Now().Add(patience)))
			must(io.WriteString(nc, header))
			must(io.ReadFull(nc, answer))
			return either[any](strings.HasPrefix(string(answer), "AMQP"), string(answer), verbatim("a frame"))
		})
	}
}

func (g *generator) showRequests() {
	name := g.newName("http")
	status := func(title, user, method, path string, body object) {
		g.differ(title, func(s *side) any {
			status, _ := s.call(user, method, path, body)
			if method == "PUT" && status < http.StatusMultipleChoices {
				s.deleteLater(path)
			}
			return status
		})
	}
	field := func(title, user, method, path string, body object, key string) {
		g.differ(title, func(s *side) any {
			_, answer := s.call(user, method, path, body)
			return answer.(object)[key]
		})
	}
	status("long name of a vhost", "guest", "PUT", "vhosts/"+strings.Repeat("v", 256), object{})
	status("mirroring keys", "guest", "POST", "definitions", object{"policies": []any{
		object{"vhost": home, "name": name, "pattern": name, "definition": object{"ha-mode": "all"}}}})
	status("policy key queue-type", "guest", "PUT", "policies/~/"+name, object{"pattern": name, "apply-to": "queues", "definition": object{"queue-type": "quorum"}})
	field("invalid policy", "guest", "PUT", "policies/~/"+name+"-odd", object{"pattern": name, "definition": object{"max-length": "many"}}, "reason")
	g.request("guest", "PUT", "queues/~/"+name+"-untyped", object{"durable": true})
	field("arguments without a type", "guest", "GET", "queues/~/"+name+"-untyped?disable_stats=true", nil, "arguments")
	g.differ("rabbitmqadmin", func(s *side) any {
		response, _ := fetch("GET", "http://"+s.http+"/cli/rabbitmqadmin", nil)
		return response.StatusCode
	})
	g.differ("content type of the page", func(s *side) any {
		response, _ := fetch("GET", "http://"+s.http+"/", nil)
		return response.Header.Get("Content-Type")
	})
}
