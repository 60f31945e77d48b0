package config

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/brokerd/brokerd/internal/units"
)

// This file suggests corrections for values that are written as in other programs.

// quantity takes a number with a unit apart. ok is false for anything else.
func quantity(s string) (n float64, unit string, ok bool) {
	end := strings.IndexFunc(s, func(r rune) bool { return !unicode.IsDigit(r) && r != '.' })
	if end < 0 {
		end = len(s)
	}
	n, err := strconv.ParseFloat(s[:end], 64)
	return n, strings.ToLower(strings.TrimSpace(s[end:])), err == nil
}

// notSize says that s is no size, and which one was probably meant: 8192 for 8192 bytes.
func notSize(s string) error {
	n, unit, ok := quantity(strings.TrimPrefix(s, "-"))
	if _, err := units.Size("1" + unit); ok && err == nil && !strings.Contains(s, ".") {
		return errOutOfRange
	}
	if ok && (unit == "byte" || unit == "bytes") {
		return fmt.Errorf("not a size, did you mean %d?", int64(n))
	}
	return errors.New("not a size (write bytes, or a number with a unit such as MiB or GB)")
}

// notMemory replaces the error of resolveMemory with a suggestion, such as 60% for 0.6 or 60.
func notMemory(s string, err error) error {
	n, unit, ok := quantity(s)
	if !ok || unit != "" {
		return err
	}
	if n <= 1 && strings.Contains(s, ".") {
		n *= 100
	}
	if n = math.Round(n); n < 1 || n > 100 {
		return err
	}
	return fmt.Errorf("neither a share nor a size, did you mean %.0f%%?", n)
}

var durationUnits = map[string]time.Duration{
	"ms": time.Millisecond, "millisecond": time.Millisecond, "s": time.Second, "sec": time.Second, "second": time.Second, "m": time.Minute,
	"min": time.Minute, "minute": time.Minute, "h": time.Hour, "hr": time.Hour, "hour": time.Hour, "d": 24 * time.Hour, "day": 24 * time.Hour,
	"w": 7 * 24 * time.Hour, "week": 7 * 24 * time.Hour,
}

// notDuration reports an invalid duration with a suggestion, such as 5m for 5min or 24h for 1d.
func notDuration(s string) error {
	n, unit, ok := quantity(s)
	switch length := durationUnits[strings.TrimSuffix(unit, "s")]; {
	case ok && unit == "":
		return fmt.Errorf("no unit (write %ss for seconds)", s)
	case ok && unit == "s":
		return fmt.Errorf("not a duration, did you mean %s?", formatDuration(time.Duration(n*float64(time.Second))))
	case ok && length > 0 && n < 1e6:
		return fmt.Errorf("not a duration, did you mean %s?", formatDuration(time.Duration(n*float64(length))))
	}
	return errors.New("not a duration (write 500ms, 10s, 1m30s)")
}

// notBoolean says that s is neither true nor false, and which of them was probably meant.
func notBoolean(s string) error {
	switch strings.ToLower(s) {
	case "true", "yes", "y", "on", "1", "enabled":
		return errors.New("not true or false, did you mean true?")
	case "false", "no", "n", "off", "0", "disabled":
		return errors.New("not true or false, did you mean false?")
	}
	return errors.New("not true or false")
}

// extended returns the only choice that s lengthens or shortens (warn for warning), or "".
func extended(s string, choices []string) string {
	s = strings.ToLower(s)
	found := ""
	for _, c := range choices {
		if strings.HasPrefix(s, c) || strings.HasSuffix(s, c) || len(s) > 2 && strings.HasPrefix(c, s) {
			if found != "" {
				return ""
			}
			found = c
		}
	}
	return found
}
