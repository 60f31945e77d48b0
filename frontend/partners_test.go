package frontend

import (
	"strconv"
	"testing"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster/cost"
)

func TestPartnersAreBoundedAndCharged(t *testing.T) {
	charged, oldest := 0, 1
	table := partnerTable[int]{
		charge: func(bytes int) { charged += bytes },
		name:   func(id int) (string, bool) { return strconv.Itoa(id), id >= oldest },
	}
	for ; oldest < 3*maxPartners; oldest++ {
		table.add(oldest, msgstat.Got, 1)
	}
	if b := table.breakdown(); len(b.ByName) > 0 || b.Rest != nil || charged > 2*cost.Partner {
		t.Fatalf("deleted queues have left %v and %d bytes", b, charged)
	}
	for i := range maxPartners + 7 {
		table.add(oldest+i, msgstat.Got, 1)
	}
	b := table.breakdown()
	if len(b.ByName) != maxPartners || b.Rest[msgstat.Got] != 7 || charged != (maxPartners+1)*cost.Partner {
		t.Errorf("got %d names, the rest %v and %d bytes", len(b.ByName), b.Rest, charged)
	}
	table.close()
	table.add(oldest, msgstat.Got, 1)
	if charged != 0 {
		t.Errorf("a closed channel is charged %d bytes", charged)
	}
}
