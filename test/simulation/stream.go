package simulation

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/contract"
)

// openStream connects. A refusal or a metadata update ends the connection.
func openStream(s *socket, vhost string, o streamclient.Options) (*streamclient.Conn, error) {
	o.User, o.Password, o.VHost, o.Timeout = user, user, vhost, 2*patience
	o.Refused = func(uint8, uint64, wirestream.Code) { s.cancel() }
	o.Other = func(f wirestream.Frame) {
		if f.Key == wirestream.MetadataUpdate {
			s.cancel()
		}
	}
	c, err := streamclient.Open(s.ctx, s, o)
	return c, inLogin(err)
}

// dialStream declares a named publisher, whose repeated messages the stream must drop.
func (p *publisher) dialStream(s *socket) (sender, error) {
	confirms := make(chan uint64, backlogBatch)
	c, err := openStream(s, p.lane.vhost, streamclient.Options{Confirmed: func(_ uint8, ids []uint64) {
		for _, id := range ids {
			confirms <- id
		}
	}})
	if err != nil {
		return nil, err
	}
	return func(batch []*contract.Publish, answer func(int, contract.Outcome)) (err error) {
		for _, m := range batch {
			err = cmp.Or(err, c.Publish(0, uint64(m.Serial), wire10.AppendData(nil, body(m.Message))))
		}
		for range batch {
			select {
			case id := <-confirms:
				answer(slices.IndexFunc(batch, func(m *contract.Publish) bool { return uint64(m.Serial) == id }), contract.Confirmed)
			case <-c.Done():
				return c.Err()
			}
		}
		return err
	}, c.DeclarePublisher(0, p.name, mainQueue)
}

func (s *subscription) receiveStream() error {
	var c *streamclient.Conn
	opened, start := make(chan struct{}), s.next
	c, err := openStream(s.socket, s.vhost, streamclient.Options{Delivered: func(_ uint8, chunk wirestream.Chunk, entries []byte) {
		<-opened
		in := wirestream.Reader{Rest: entries}
		for i := range int64(chunk.Entries) {
			var m wire10.Message
			if e := in.Entry(); e == nil || wire10.ParseMessage(e.Message(), &m) != nil {
				m.Data = nil
			}
			if offset := int64(chunk.First) + i; offset >= start { // the first chunk may begin earlier
				s.note(m.Data, &contract.Delivery{Offset: offset})
			}
		}
		s.hold(new(contract.Delivery), func(contract.Outcome) error { return c.Credit(0, 1) })
	}})
	if close(opened); err != nil {
		return err
	}
	defer c.Abort()
	if err := c.Subscribe(0, s.queue, wirestream.Start{Kind: wirestream.FromOffset, Value: start}, uint16(s.record.Prefetch), nil); err != nil {
		return err
	}
	<-c.Done()
	return c.Err()
}
