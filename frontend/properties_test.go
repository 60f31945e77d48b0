package frontend

import "testing"

func TestParseExpiration(t *testing.T) {
	for _, tc := range []struct {
		text string
		want int64
		why  string
	}{
		{"0", 0, ""},
		{"5", 5, ""},
		{"+5", 5, ""},
		{"-0", 0, ""},
		{"007", 7, ""},
		{"4294967296", 4294967296, ""},
		{"315360000000", 315360000000, ""},
		{"00000000000000000000000000000000000001", 1, ""},
		{"", 0, "no_integer"},
		{"abc", 0, "no_integer"},
		{" 5", 0, "no_integer"},
		{"+", 0, "no_integer"},
		{"-", 0, "no_integer"},
		{"--1", 0, "no_integer"},
		{"-1", 0, "{value_negative,-1}"},
		{"-007", 0, "{value_negative,-7}"},
		{"-99999999999999999999", 0, "{value_negative,-99999999999999999999}"},
		{"10.5", 0, "{leftover_string,\".5\"}"},
		{"5 ", 0, "{leftover_string,\" \"}"},
		{"1e3", 0, "{leftover_string,\"e3\"}"},
		{"315360000001", 0, "{value_too_large,315360000001}"},
		{"1000000000000000", 0, "{value_too_large,1000000000000000}"},
		{"99999999999999999999", 0, "{value_too_large,99999999999999999999}"},
	} {
		got, err := parseExpiration([]byte(tc.text))
		text := ""
		if err != nil {
			text = err.Text
		}
		want := ""
		if tc.why != "" {
			want = "PRECONDITION_FAILED - invalid expiration '" + tc.text + "': " + tc.why
		}
		if got != tc.want || text != want {
			t.Errorf("%q: %d, %q; want %d, %q", tc.text, got, text, tc.want, want)
		}
	}
}
