package definitions

import (
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/shovel"
)

// OmitStaticShovels removes the shovels that come from a node's configuration, and so their
// passwords. RabbitMQ does not export them either. A backup keeps them.
func (d *Definitions) OmitStaticShovels(s *meta.State) {
	d.items[Parameters] = slices.DeleteFunc(d.items[Parameters], func(i item) bool {
		p, ok := i.(*parameter)
		return ok && shovel.Concealed(s, &p.Parameter)
	})
}
