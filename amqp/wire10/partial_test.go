package wire10

import "testing"

func TestBodyEnd(t *testing.T) {
	m := AppendData([]byte("\x00\x53\x70\x45"), make([]byte, 1000))
	for n := range len(m) {
		want := int64(len(m))
		if n < len(m)-1000 {
			want = 0
		}
		if got := BodyEnd(m[:n]); got != want {
			t.Errorf("after %d bytes: got %d, want %d", n, got, want)
		}
	}
}
