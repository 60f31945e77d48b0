package policy

import (
	"math"
	"strconv"
	"time"
)

// ageUnits holds the seconds of each unit. A year has 365 days and a month 30, as in RabbitMQ.
var ageUnits = map[byte]uint64{'Y': 365 * 86400, 'M': 30 * 86400, 'D': 86400, 'h': 3600, 'm': 60, 's': 1}

// ParseAge returns the milliseconds of an age such as "7D", or false if s is none. It caps an age
// that does not fit.
func ParseAge(s string) (ms int64, ok bool) {
	if !ageSyntax.MatchString(s) {
		return 0, false
	}
	n, _ := strconv.ParseUint(s[:len(s)-1], 10, 64) // the maximum if out of range
	unit := 1000 * ageUnits[s[len(s)-1]]
	return int64(min(n, math.MaxInt64/unit) * unit), true
}

// MaxHistory is the greatest value of the key history.
const MaxHistory = 30 * 24 * time.Hour

var historyAge = textual("a number above 0 and a unit of D, h, m or s, up to 30D", "", func(s string) bool {
	ms, ok := ParseAge(s)
	return ok && ms <= MaxHistory.Milliseconds()
})
