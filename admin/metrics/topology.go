package metrics

var perVHost = []series[struct{}]{
	{"vhost_status", "vhost_status", "Always 1: a virtual host runs wherever the node does.", one[struct{}]},
}

// perDeclaredExchange gets the number of an exchange's bindings.
var perDeclaredExchange = []series[int]{
	{"exchange_names", "exchange_name", "An exchange of the cluster; always 1.", one[int]},
	{"exchange_bindings", "exchange_bindings", "Bindings from the exchange.", func(n *int) float64 { return float64(*n) }},
}

// writeTopology writes the families that are the same on every node.
func (v *view) writeTopology() {
	writeTable(v, perVHost, func(add func(struct{}, ...string)) {
		for h := range v.node.Objects.State().VHosts() {
			if v.wantsVHost(h.Name) {
				add(struct{}{}, "vhost", h.Name)
			}
		}
	})
	writeTable(v, perDeclaredExchange, func(add func(int, ...string)) {
		s := v.node.Objects.State()
		for x := range s.Exchanges() {
			if x.Internal || !v.wantsVHost(x.VHost) {
				continue
			}
			bindings := 0
			for range s.BindingsFrom(x.VHost, x.Name) {
				bindings++
			}
			add(bindings, "exchange", x.Name, "type", x.Type, "vhost", x.VHost)
		}
	})
}
