package handle

import (
	"github.com/brokerd/brokerd/amqp/queue"
)

// Query implements queue.Querier.
func (q *Queue) Query(client *queue.Consumer, r queue.Query) (answer queue.Answer, err error) {
	err = q.ask(func(h Leader, _ uint64) (err error) {
		q.mu.Lock()
		attached := client
		if c := q.consumers[client]; c != nil {
			if a := c.current.Load(); a != nil {
				attached = &a.Consumer
			}
		}
		q.mu.Unlock()
		answer, err = queue.Ask(h, attached, r)
		return err
	})
	return answer, err
}
