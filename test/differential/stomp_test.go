//go:build e2e

package differential

import (
	"fmt"

	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// dialSTOMP logs in. Each further header begins with "|".
func (s *side) dialSTOMP(headers string) *teststomp.Client {
	c := teststomp.New(s.dial(s.stomp))
	check(c.Send(teststomp.Frame("CONNECT|accept-version:1.2|login:guest|passcode:guest|host:"+s.vhost+headers, "")))
	must(c.Expect("CONNECTED"))
	return c
}

func (g *generator) publishSTOMP(targets []target) {
	text, frames := "publish over stomp", ""
	for i, to := range targets {
		destination := "/exchange/" + to.exchange + "/"
		switch to.exchange {
		case "":
			destination = "/amq/queue/"
		case "amq.topic":
			destination = "/topic/"
		}
		head, body := fmt.Sprintf("SEND|destination:%s%s|receipt:%d", destination, to.key, i), g.body("stomp")
		for _, header := range []string{"persistent:true", "content-type:text/plain", "content-encoding:gzip", "correlation-id:c1",
			"reply-to:/queue/answers", "expiration:36000000", "timestamp:1000000000", "type:order", "user-id:guest", "app-id:shop",
			"amqp-message-id:id1", "colour:red", `x-text:a\cb`, fmt.Sprint("priority:", g.priority()), fmt.Sprint("content-length:", len(body))} {
			head += maybe(g, "|"+header)
		}
		text, frames = text+"\n"+head+" "+show(body), frames+teststomp.Frame(head, string(body))
	}
	g.add(text, func(s *side) {
		c := s.dialSTOMP("")
		defer c.Close()
		check(c.Send(frames))
		for range targets {
			s.facts.note("stomp "+teststomp.Format(must(c.Expect("RECEIPT"))), true)
		}
	})
}

// readSTOMP must take all messages and requeue none by NACK: it cannot stop the deliveries before
// it settles.
func readSTOMP(s *side, r reading) (list []received) {
	c, head := s.dialSTOMP(""), "SUBSCRIBE|id:1|ack:client-individual|prefetch-count:1000|destination:/amq/queue/"+r.queue
	defer c.Close()
	if r.marker != "" {
		head += "|x-stream-offset:first"
	}
	check(c.Send(teststomp.Frame(head, "")))
	answers := ""
	for r.wantsMore(list) {
		f := must(c.Expect("MESSAGE"))
		if verb := map[string]string{"accept": "ACK", "reject": "NACK|requeue:false"}[r.outcome(len(list))]; verb != "" {
			answers += teststomp.Frame(verb+"|id:"+string(f.Get("ack")), "")
		}
		o := object{"body": string(f.Body)}
		for _, h := range f.Headers {
			o[string(h.Name)] = string(h.Value)
		}
		list = append(list, received{string(f.Body), o})
	}
	check(c.Send(answers + teststomp.Frame("DISCONNECT|receipt:end", "")))
	must(c.Expect("RECEIPT"))
	return list
}
