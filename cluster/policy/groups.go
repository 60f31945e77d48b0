package policy

import "strings"

// maxGroupInFlight is the greatest prefetch count, which no consumer with a limit can exceed.
const maxGroupInFlight = 65535

// dispatchNames are the values of dispatch, the default first.
var dispatchNames = []string{"round-robin", "least-busy"}

var (
	groupBy       = explained(textual("routing-key, correlation-id, group-id or header:NAME", "", isGroupBy))
	groupInFlight = explained(integer(1, maxGroupInFlight, "", ""))
	dispatch      = explained(oneOf("", dispatchNames...))
)

func isGroupBy(s string) bool {
	if header, ok := strings.CutPrefix(s, "header:"); ok {
		return header != "" && isName(value{text: header})
	}
	return s == "routing-key" || s == "correlation-id" || s == "group-id"
}
