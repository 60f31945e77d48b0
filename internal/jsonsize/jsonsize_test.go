package jsonsize

import "testing"

func TestValues(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{
		``: 0, `12`: 0, `[ ]`: 0, `[10, true]`: 2, `[[[]],{}]`: 3, `{"a": {"b": [1]}, "c": 2}`: 4,
		`["a,[b\",c"]`: 1, `["\\",1]`: 2, `[1,"\`: 2,
	} {
		if got := Values([]byte(text)); got != want {
			t.Errorf("%s: got %d, want %d", text, got, want)
		}
	}
}
