package doctor

import (
	"fmt"

	"github.com/brokerd/brokerd/admin/preview"
)

// sparingLetters returns remedy, unless the queue gets dead letters, which may have no other copy.
func (d *diagnosis) sparingLetters(vhost, queue, remedy string) string {
	if d.letterSources[vhost] == nil {
		d.letterSources[vhost] = preview.Of(d.Broker, nil).LetterSources(vhost)
	}
	if source, ok := d.letterSources[vhost][queue]; ok {
		return fmt.Sprintf("it gets the dead letters of queue '%s': start a consumer, or read them (brokerctl queues peek) and send them back (brokerctl queues redrive)", source)
	}
	return remedy
}
