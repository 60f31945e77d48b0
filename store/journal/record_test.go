package journal

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"
)

// FuzzRecord reads records from bytes that may be anything. What passes can be written again and
// gives the same.
func FuzzRecord(f *testing.F) {
	c := newCodec([idLen]byte{1, 2, 3})
	entry := append(appendEntryHead(nil, 7, &raft.Log{Index: 1, Term: 2, Extensions: []byte("e")}), "edata"...)
	f.Add(c.append(nil, kindEntry, 5, 512, entry), false)
	f.Add(c.append(nil, kindStates, 5, 512, appendStates(nil, 7, []state{{"k", []byte("v")}, {"", nil}})), false)
	f.Add(c.append(nil, kindEnd, 1<<60, 1<<31), false)
	f.Add(entry, true)
	f.Add(appendStates(nil, 7, []state{{"key", []byte("value")}}), true)
	f.Add([]byte{24, 0, 0, 0, 24, 0, 0, 0}, false)
	f.Fuzz(func(t *testing.T, b []byte, sealed bool) {
		if sealed { // with a checksum that is right, so that what is inside gets read
			b = c.append(nil, kindEntry, 1, 0, b)
		}
		r, n, ok := c.parse(b)
		if !ok {
			return
		}
		again := c.append(nil, r.kind, r.write, r.start, r.body)
		if r2, n2, ok := c.parse(again); !ok || n2 != n || len(again) != n || r2.write != r.write || !bytes.Equal(r2.body, r.body) {
			t.Errorf("%+v becomes %+v", r, r2)
		}
		if group, l, ok := parseEntry(r.body); ok {
			body := append(append(appendEntryHead(nil, group, &l), l.Extensions...), l.Data...)
			if _, l2, ok := parseEntry(body); !ok || l2.Index != l.Index || !bytes.Equal(l2.Data, l.Data) {
				t.Errorf("%+v becomes %+v", l, l2)
			}
		}
		if group, list, rest, ok := parseStates(r.body); ok {
			if !bytes.Equal(append(appendStates(nil, group, list), rest...), r.body) {
				t.Errorf("%d states are not what was read", len(list))
			}
		}
	})
}
