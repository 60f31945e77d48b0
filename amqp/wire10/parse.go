package wire10

import (
	"errors"
	"fmt"
)

const (
	// MaxDepth limits the nesting of lists, maps, arrays and descriptors. It leaves room for the
	// deepest 0-9-1 table inside an annotation.
	MaxDepth = 136
	// MaxEmptyElements limits an array whose elements take no bytes, such as nulls. Otherwise ten
	// bytes could ask a reader for four billion iterations.
	MaxEmptyElements = 255
)

// Errors are made once, so that refusing input allocates nothing.
var (
	errTruncated = errors.New("AMQP 1.0 value is cut off")
	errCode      = errors.New("AMQP 1.0 value has an unknown format code")
	errCount     = errors.New("AMQP 1.0 list, map or array has a count that does not match its size")
	errOddMap    = errors.New("AMQP 1.0 map has a key without a value")
	errDepth     = fmt.Errorf("AMQP 1.0 value is nested deeper than %d levels", MaxDepth)
	errEmpty     = fmt.Errorf("AMQP 1.0 array has more than %d empty elements", MaxEmptyElements)
)

// widths maps the upper four bits of a format code to the length of the value, or from codeBinary
// on to the length of its size.
var widths = [16]int{0x5: 1, 0x6: 2, 0x7: 4, 0x8: 8, 0x9: 16, 0xa: 1, 0xb: 4, 0xc: 1, 0xd: 4, 0xe: 1, 0xf: 4}

// Parse validates the value at the start of b, and returns it and the bytes that follow it.
func Parse(b []byte) (v Value, rest []byte, err error) {
	if _, err := check(b, 0); err != nil {
		return v, nil, err
	}
	v, rest = next(b)
	return v, rest, nil
}

// cutData splits b, which follows the format code, into the value's data and the rest.
func cutData(code byte, b []byte) (data, rest []byte, ok bool) {
	n := uint64(widths[code>>4])
	if code >= codeBinary && n <= uint64(len(b)) {
		n, b = bigEndian(b[:n]), b[n:]
	}
	if n > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:n:n], b[n:], true
}

// next splits off the first value of validated bytes.
func next(b []byte) (v Value, rest []byte) {
	v, rest = nextConstructor(b)
	v.data, rest, _ = cutData(v.code, rest)
	return v, rest
}

func nextConstructor(b []byte) (v Value, rest []byte) {
	for rest = b; rest[0] == codeDescribed; {
		_, rest = next(rest[1:])
	}
	return Value{descriptors: b[:len(b)-len(rest)], code: rest[0]}, rest[1:]
}

func check(b []byte, depth int) (rest []byte, err error) {
	code, b, err := checkConstructor(b, depth)
	if err != nil {
		return nil, err
	}
	return checkData(code, b, depth)
}

func checkConstructor(b []byte, depth int) (code byte, rest []byte, err error) {
	for len(b) > 0 && b[0] == codeDescribed {
		if depth++; depth > MaxDepth {
			return 0, nil, errDepth
		}
		if b, err = check(b[1:], depth); err != nil {
			return 0, nil, err
		}
	}
	switch {
	case len(b) == 0:
		return 0, nil, errTruncated
	case kinds[b[0]] == Null && b[0] != codeNull:
		return 0, nil, errCode
	}
	return b[0], b[1:], nil
}

func checkData(code byte, b []byte, depth int) (rest []byte, err error) {
	data, rest, ok := cutData(code, b)
	switch w := widths[code>>4]; {
	case ok && code < codeList:
		return rest, nil
	case !ok || len(data) < w:
		return nil, errTruncated
	case depth >= MaxDepth:
		return nil, errDepth
	default:
		return rest, checkItems(kinds[code], bigEndian(data[:w]), data[w:], depth+1)
	}
}

// checkItems checks that b is exactly count items of a list, map or array.
func checkItems(kind Kind, count uint64, b []byte, depth int) (err error) {
	var element byte
	switch {
	case kind == Map && count%2 != 0:
		return errOddMap
	case kind == Array && (count > 0 || len(b) > 0): // some encoders give an empty array no constructor
		if element, b, err = checkConstructor(b, depth); err != nil {
			return err
		}
		if widths[element>>4] == 0 {
			if count > MaxEmptyElements {
				return errEmpty
			}
			count = 0
		}
	}
	for ; count > 0 && len(b) > 0; count-- {
		if kind == Array {
			b, err = checkData(element, b, depth)
		} else {
			b, err = check(b, depth)
		}
		if err != nil {
			return err
		}
	}
	if count > 0 || len(b) > 0 {
		return errCount
	}
	return nil
}
