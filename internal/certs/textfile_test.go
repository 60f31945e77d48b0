package certs

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"unicode/utf16"

	"github.com/brokerd/brokerd/internal/textfile"
)

// TestSavedByPeople: certificates and keys that went through an editor or PowerShell are the same
// as before.
func TestSavedByPeople(t *testing.T) {
	c := mustCreate(t, request(t.TempDir()))
	for name, change := range map[string]func(text string) []byte{
		"byte order mark": func(text string) []byte { return []byte("\ufeff" + text) },
		"UTF-16": func(text string) (b []byte) {
			for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
				b = binary.LittleEndian.AppendUint16(b, unit)
			}
			return b
		},
	} {
		p := c.Clients[0]
		for _, file := range []*string{&p.Cert, &p.Key} {
			text, err := os.ReadFile(*file)
			if err != nil {
				t.Fatal(err)
			}
			*file = filepath.Join(t.TempDir(), filepath.Base(*file))
			if err := os.WriteFile(*file, change(string(text)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got, err := textfile.KeyPair(p.Cert, p.Key)
		if err != nil || !got.Leaf.Equal(pair(t, c.Clients[0]).Leaf) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
