package simulation

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

func openSTOMP(s *socket, vhost string) (*teststomp.Client, error) {
	c := teststomp.New(s)
	err := c.Send(teststomp.Frame("CONNECT|accept-version:1.2|host:"+vhost+"|login:"+user+"|passcode:"+user, ""))
	if err == nil {
		_, err = c.Expect("CONNECTED")
	}
	return c, inLogin(err)
}

func (p *publisher) dialSTOMP(s *socket) (sender, error) {
	c, err := openSTOMP(s, p.lane.source())
	return func(batch []*contract.Publish, answer func(int, contract.Outcome)) error {
		var frames strings.Builder
		for i, m := range batch {
			head := fmt.Sprintf("SEND|destination:/exchange/%s/%s|persistent:%t|priority:%d|receipt:%d|content-type:%s|correlation-id:%s",
				p.lane.entry(), m.Key, !m.Transient, m.Priority, i, m.Properties[contentType], m.Properties[correlationID])
			for name, value := range headers(m.Message) {
				head += fmt.Sprintf("|%s:%v", name, value)
			}
			if m.TTL > 0 {
				head += "|expiration:" + expiration(m.Message)
			}
			frames.WriteString(teststomp.Frame(head, string(body(m.Message))))
		}
		if err := c.Send(frames.String()); err != nil {
			return err
		}
		for range batch {
			f, err := c.Expect("RECEIPT")
			if err != nil {
				return err
			}
			i, err := strconv.Atoi(string(f.Get("receipt-id")))
			if err != nil {
				return err
			}
			answer(i, contract.Confirmed)
		}
		return nil
	}, err
}

func (s *subscription) receiveSTOMP() error {
	c, err := openSTOMP(s.socket, s.vhost)
	if err != nil {
		return err
	}
	head := fmt.Sprintf("SUBSCRIBE|id:0|ack:client-individual|destination:/amq/queue/%s|prefetch-count:%d", s.queue, s.record.Prefetch)
	if s.lane.has(stream) {
		head += fmt.Sprint("|x-stream-offset:offset=", s.next)
	}
	if err := c.Send(teststomp.Frame(head, "")); err != nil {
		return err
	}
	for {
		f, err := c.Expect("MESSAGE")
		if err != nil {
			return err
		}
		d, id := &contract.Delivery{Marked: f.Bool("redelivered", false), Relayed: f.Bool(shovelMark, false)}, string(f.Get("ack"))
		d.Offset, _ = strconv.ParseInt(string(f.Get("x-stream-offset")), 10, 64) // only streams have it
		d.Properties = map[string]string{persistent: fmt.Sprint(f.Bool(persistent, false))}
		for _, name := range []string{priority, contentType, noteHeader} {
			d.Properties[name] = string(f.Get(name))
		}
		d.Properties[correlationID] = s.correlation(string(f.Get(correlationID)), string(f.Get(correlationHeader)))
		s.note(f.Body, d)
		s.hold(d, func(o contract.Outcome) error {
			command := map[contract.Outcome]string{contract.Acked: "ACK", contract.Requeued: "NACK", contract.Rejected: "NACK|requeue:false"}[o]
			return c.Send(teststomp.Frame(command+"|id:"+id, ""))
		})
	}
}
