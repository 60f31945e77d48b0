package units

import (
	"fmt"
	"testing"
	"time"
)

// check expects an error for each input that has an empty result.
func check[T any](t *testing.T, parse func(string) (T, error), cases map[string]string) {
	t.Helper()
	for in, want := range cases {
		if got, err := parse(in); (err != nil) != (want == "") || err == nil && fmt.Sprint(got) != want {
			t.Errorf("%q: got %v, %v; want %q", in, got, err, want)
		}
	}
}

func TestUnits(t *testing.T) {
	check(t, Duration, map[string]string{"7d": "168h0m0s", "1D": "24h0m0s", "1w1.5d30m": "204h30m0s", "5ms": "5ms", "0": "0s",
		"": "", "7": "", "d": "", "1..d": "", "1M": "", "999999w": ""})
	check(t, Size, map[string]string{"2GB": "2000000000", "2 kib": "2048", "1.5M": "1572864", "7": "7", "": "", "-1": "", "1iB": "", "NaN": "", "1e30": ""})
	check(t, func(s string) (string, error) { at, err := Time(s); return at.UTC().Format(time.DateTime), err },
		map[string]string{"2026-12-30": "2026-12-30 00:00:00", "2026-12-30 08:15": "2026-12-30 08:15:00",
			"2026-12-30T08:15:01.5+02:00": "2026-12-30 06:15:01", "2026-02-30": "", "30.12.2026": "", "2026": ""})
}

func TestPolicy(t *testing.T) {
	cases := map[string]string{
		`{"max-age": "1w", "history": "1h30m"}`:                                        `{"history":"5400s","max-age":"7D"}`,
		`{"expires": "1D", "max-length": 9007199254740993, "max-length-bytes": "2GB"}`: `{"expires":86400000,"max-length":9007199254740993,"max-length-bytes":2000000000}`,
	}
	for _, same := range []string{`{"max-age": "1M", "history": "24h"}`, `{"dead-letter-exchange": "7d"}`, `{"message-ttl": "0"}`, `{"message-ttl": "1us"}`, `null`, `{`} {
		cases[same] = same
	}
	check(t, func(s string) (string, error) { return string(Policy([]byte(s))), nil }, cases)
}
