// Package units parses the durations, times and sizes that people type. It keeps no state.
package units

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var days = regexp.MustCompile(`[0-9.]+[dDw]`)

// Duration is time.ParseDuration with the further units d or D for 24 hours, and w for 7 days.
func Duration(s string) (time.Duration, error) {
	d, err := time.ParseDuration(days.ReplaceAllStringFunc(s, func(part string) string {
		n, err := strconv.ParseFloat(part[:len(part)-1], 64)
		if err != nil {
			return part
		}
		if strings.HasSuffix(part, "w") {
			n *= 7
		}
		return strconv.FormatFloat(24*n, 'f', -1, 64) + "h"
	}))
	if err != nil {
		return 0, fmt.Errorf("%q is not a duration, such as 1m30s, 12h or 7d", s)
	}
	return d, nil
}

// Time parses RFC 3339. The zone, the seconds or the time of day may be missing, and a space may
// stand for the T. Without a zone it is UTC, in which the broker shows times.
func Time(s string) (time.Time, error) {
	for _, rest := range []string{"T15:04:05Z07:00", "T15:04Z07:00", "T15:04:05", "T15:04", ""} {
		if t, err := time.Parse(time.DateOnly+rest, strings.Replace(s, " ", "T", 1)); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time, such as 2026-01-31 or 2026-01-31T12:00:00Z", s)
}

var sizes = map[string]float64{"": 1, "b": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12}

// Size parses a number of bytes in any case. As in RabbitMQ, 2GB is decimal, and 2G and 2GiB are binary.
func Size(s string) (int64, error) {
	digits := strings.TrimRight(s, "kKmMgGtTiIbB")
	n, err := strconv.ParseFloat(strings.TrimSpace(digits), 64)
	unit, ok := sizes[strings.ToLower(s[len(digits):])]
	if whole, err := strconv.ParseInt(strings.TrimSpace(digits), 10, 64); err == nil && ok && whole >= 0 && whole <= math.MaxInt64/int64(unit) {
		return whole * int64(unit), nil // a float64 would round it
	}
	if err != nil || !ok || !(n >= 0 && n*unit < 1<<60) {
		return 0, fmt.Errorf("%q is not a size, such as 512MiB, 2GB or 1073741824", s)
	}
	return int64(n * unit), nil
}
