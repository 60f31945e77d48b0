package upgrade

import (
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
)

// numericBindings finds the bindings that a script may have written with a code such as 07. Only the
// number is stored, so it names all that compare a header with one.
func (f *finder) numericBindings() {
	for b := range f.State.Bindings() {
		arguments, _ := wire.ParseTable(b.Arguments) // validated when declared
		mode, _ := arguments.Get("x-match")
		for _, a := range arguments {
			compared := !strings.HasPrefix(a.Name, "x-") || strings.HasSuffix(mode.Str, "-with-x")
			if compared && a.Value.IsInteger() && a.Value.Int >= 0 {
				f.add(b.VHost, "binding", b.Source+" -> "+b.Destination,
					fmt.Sprintf("a script that gives brokerctl %[1]s=0%[2]d or %[1]s=+%[2]d misses it; write %[1]s=%[2]d", a.Name, a.Value.Int))
			}
		}
	}
}
