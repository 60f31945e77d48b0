// Package jsonsize measures JSON before it is decoded. A decoded value takes about 100 bytes and
// its text as few as two, so a limit on the length alone does not bound memory.
package jsonsize

// Values returns the number of array elements and object members at all depths. It allocates
// nothing. For invalid JSON the result covers at least the valid beginning.
func Values(data []byte) (n int) {
	expected := false // an element or a member may start here
	for i := 0; i < len(data); i++ {
		c := data[i]
		if c <= ' ' {
			continue
		}
		if expected && c != ']' && c != '}' {
			n++
		}
		expected = c == ',' || c == '[' || c == '{'
		if c != '"' {
			continue
		}
		for i++; i < len(data) && data[i] != '"'; i++ {
			if data[i] == '\\' {
				i++
			}
		}
	}
	return n
}
