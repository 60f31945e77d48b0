package wirestomp

import "strconv"

// Version is a version of the protocol. It is 0 until one is negotiated.
type Version uint8

// The versions, oldest first.
const (
	V10 Version = iota + 1
	V11
	V12
)

// String returns the version as headers spell it.
func (v Version) String() string { return [...]string{"", "1.0", "1.1", "1.2"}[v] }

// Header is a header without its escapes. Value is never nil.
type Header struct{ Name, Value []byte }

// Frame is a parsed frame. Of repeated headers it has only the first.
type Frame struct {
	Command []byte
	Headers []Header
	Body    []byte
}

// Get returns the value of a header, or nil if the frame does not have it.
func (f *Frame) Get(name string) []byte { return find(f.Headers, name) }

type text interface{ string | []byte }

func find[T text](headers []Header, name T) []byte {
	for i := range headers {
		if string(headers[i].Name) == string(name) {
			return headers[i].Value
		}
	}
	return nil
}

// Bool returns the value of a boolean header, or otherwise if it is missing or not a boolean.
func (f *Frame) Bool(name string, otherwise bool) bool {
	switch string(f.Get(name)) {
	case "true", "True":
		return true
	case "false", "False":
		return false
	}
	return otherwise
}

// AppendHeader appends a header line.
func AppendHeader[T text](b []byte, v Version, name string, value T) []byte {
	return append(AppendEscaped(append(append(b, name...), ':'), v, value), '\n')
}

// AppendNumber appends a header line with a decimal value.
func AppendNumber(b []byte, name string, n uint64) []byte {
	return append(strconv.AppendUint(append(append(b, name...), ':'), n, 10), '\n')
}

// escapes has, for each special byte, its replacement and the first version that needs it. Version
// 1.0 cannot express a line feed and no version a NUL, but unreplaced they would let a publisher
// forge headers and frames.
var escapes = [256]struct {
	since Version
	text  string
}{0: {0, "\uFFFD"}, '\n': {0, `\n`}, ':': {V11, `\c`}, '\\': {V11, `\\`}, '\r': {V12, `\r`}}

// AppendEscaped appends a header's value, or a part of it.
func AppendEscaped[T text](b []byte, v Version, s T) []byte {
	from := 0
	for i := range len(s) {
		if e := &escapes[s[i]]; e.text != "" && v >= e.since {
			b, from = append(append(b, s[from:i]...), e.text...), i+1
		}
	}
	return append(b, s[from:]...)
}
