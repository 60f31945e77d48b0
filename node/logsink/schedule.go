package logsink

import (
	"errors"
	"regexp"
	"strconv"
	"time"
)

// schedule captures the weekday, the day of the month, the hour and the minute.
var schedule = regexp.MustCompile(`^\$(?:W([0-6])|M([Ll]|0?[1-9]|[12]\d|3[01]))?(?:D([01]?\d|2[0-3]))?(?:H([0-5]?\d))?$`)

// CheckSchedule accepts times in the notation of newsyslog, such as $W0D23.
func CheckSchedule(s string) error {
	if s == "$" || !schedule.MatchString(s) {
		return errors.New("not a schedule such as $D0")
	}
	return nil
}

// due reports whether a time of the schedule has come since a file was written.
func due(at string, written, now time.Time) bool {
	m := schedule.FindStringSubmatch(at)
	if m == nil {
		return false
	}
	is := func(field string, value int) bool {
		n, _ := strconv.Atoi(field) // an omitted hour or minute is 0
		return n == value
	}
	// Every schedule recurs within 62 days, which bounds the loop.
	for t := now.Truncate(time.Minute); t.After(written); t = t.Add(-time.Minute) {
		if is(m[4], t.Minute()) && (m[1]+m[2]+m[3] == "" || is(m[3], t.Hour())) && (m[1] == "" || is(m[1], int(t.Weekday()))) &&
			(m[2] == "" || is(m[2], t.Day()) || (m[2] == "L" || m[2] == "l") && t.AddDate(0, 0, 1).Day() == 1) {
			return true
		}
	}
	return false
}
