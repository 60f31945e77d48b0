package wire10

import (
	"encoding/binary"
	"math"
)

// AppendNull appends null.
func AppendNull(b []byte) []byte { return append(b, codeNull) }

// AppendBool appends a boolean.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, codeTrue)
	}
	return append(b, codeFalse)
}

// AppendUbyte appends a ubyte.
func AppendUbyte(b []byte, v uint8) []byte { return append(b, codeUbyte, v) }

// AppendUshort appends a ushort.
func AppendUshort(b []byte, v uint16) []byte { return appendFixed(b, codeUshort, uint64(v)) }

// AppendUint appends a uint.
func AppendUint(b []byte, v uint32) []byte {
	return appendUnsigned(b, uint64(v), codeUint0, codeSmallUint, codeUint)
}

// AppendUlong appends a ulong.
func AppendUlong(b []byte, v uint64) []byte {
	return appendUnsigned(b, v, codeUlong0, codeSmallUlong, codeUlong)
}

// AppendByte appends a byte, which is signed.
func AppendByte(b []byte, v int8) []byte { return append(b, codeByte, byte(v)) }

// AppendShort appends a short.
func AppendShort(b []byte, v int16) []byte { return appendFixed(b, codeShort, uint64(v)) }

// AppendInt appends an int.
func AppendInt(b []byte, v int32) []byte { return appendSigned(b, int64(v), codeSmallInt, codeInt) }

// AppendLong appends a long.
func AppendLong(b []byte, v int64) []byte { return appendSigned(b, v, codeSmallLong, codeLong) }

// AppendFloat appends a float.
func AppendFloat(b []byte, v float32) []byte {
	return appendFixed(b, codeFloat, uint64(math.Float32bits(v)))
}

// AppendDouble appends a double.
func AppendDouble(b []byte, v float64) []byte { return appendFixed(b, codeDouble, math.Float64bits(v)) }

// AppendTimestamp appends a timestamp of Unix milliseconds.
func AppendTimestamp(b []byte, ms int64) []byte { return appendFixed(b, codeTimestamp, uint64(ms)) }

// AppendUUID appends a UUID.
func AppendUUID(b []byte, v [16]byte) []byte { return append(append(b, codeUUID), v[:]...) }

// AppendBinary appends a binary.
func AppendBinary(b, v []byte) []byte { return append(appendSize(b, codeBinary, len(v)), v...) }

// AppendString appends a string, which should be UTF-8.
func AppendString[T string | []byte](b []byte, v T) []byte {
	return append(appendSize(b, codeString, len(v)), v...)
}

// AppendSymbol appends a symbol, which should be ASCII.
func AppendSymbol[T string | []byte](b []byte, v T) []byte {
	return append(appendSize(b, codeSymbol, len(v)), v...)
}

// AppendDescriptor appends a numeric descriptor, which describes the value appended next.
func AppendDescriptor(b []byte, code uint64) []byte {
	return AppendUlong(append(b, codeDescribed), code)
}

// AppendValue appends a parsed value in its original encoding.
func AppendValue(b []byte, v Value) []byte {
	b = append(b, v.descriptors...)
	switch {
	case v.code == codeDescribed: // the zero Value
		return AppendNull(b)
	case v.code >= codeBinary:
		b = appendFixed(b, v.code, uint64(len(v.data)))
	default:
		b = append(b, v.code)
	}
	return append(b, v.data...)
}

// appendFixed appends code, and v in the width that the code implies.
func appendFixed(b []byte, code byte, v uint64) []byte {
	b = append(b, code)
	for i := widths[code>>4] - 1; i >= 0; i-- {
		b = append(b, byte(v>>(8*i)))
	}
	return b
}

func appendUnsigned(b []byte, v uint64, zero, small, full byte) []byte {
	switch {
	case v == 0:
		return append(b, zero)
	case v <= math.MaxUint8:
		return append(b, small, byte(v))
	}
	return appendFixed(b, full, v)
}

func appendSigned(b []byte, v int64, small, full byte) []byte {
	if v == int64(int8(v)) {
		return append(b, small, byte(v))
	}
	return appendFixed(b, full, uint64(v))
}

func appendSize(b []byte, code byte, n int) []byte {
	if n <= math.MaxUint8 {
		return append(b, code, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(b, code|wide), uint32(n))
}

// Lengths of the format code, size and count that precede the items of a list or map.
const narrowHeadLen, wideHeadLen = 3, 9

// Begin starts a list or map. The caller appends whole values and then passes start, the position
// of the first, to one of the End functions.
func Begin(b []byte) (_ []byte, start int) { return append(b, 0, 0, 0), len(b) + narrowHeadLen }

// EndList completes a list.
func EndList(b []byte, start int) []byte { return end(b, start, codeList, false) }

// EndFields completes the list of a composite type's fields, and omits its trailing nulls.
func EndFields(b []byte, start int) []byte { return end(b, start, codeList, true) }

// EndMap completes a map, whose keys and values were appended in turn.
func EndMap(b []byte, start int) []byte { return end(b, start, codeMap, false) }

func end(b []byte, start int, code byte, trim bool) []byte {
	count, size := 0, 0
	for i, rest := 1, b[start:]; len(rest) > 0; i++ {
		if trim && rest[0] == codeNull {
			rest = rest[1:]
			continue
		}
		_, rest = next(rest)
		count, size = i, len(b)-len(rest)-start
	}
	head := start - narrowHeadLen
	switch b = b[:start+size]; {
	case count == 0 && code == codeList:
		return append(b[:head], codeList0)
	case size < math.MaxUint8:
		b[head], b[head+1], b[head+2] = code, byte(1+size), byte(count)
		return b
	}
	var room [wideHeadLen - narrowHeadLen]byte
	b = append(b, room[:]...)
	copy(b[head+wideHeadLen:], b[start:])
	b[head] = code | wide
	binary.BigEndian.PutUint32(b[head+1:], uint32(4+size))
	binary.BigEndian.PutUint32(b[head+5:], uint32(count))
	return b
}

// AppendStrings appends an array of strings.
func AppendStrings(b []byte, list []string) []byte {
	return appendArray(b, codeString, list, func(b []byte, s string) []byte { return append(b, s...) })
}

// AppendMaps appends an array of maps.
func AppendMaps(b []byte, list []Value) []byte {
	return appendArray(b, codeMap, list, func(b []byte, v Value) []byte {
		it := v.Items()
		return append(binary.BigEndian.AppendUint32(b, uint32(it.left)), it.rest...)
	})
}

// appendArray appends an array of a type with a size. data appends what follows an element's size.
func appendArray[T any](b []byte, code byte, list []T, data func([]byte, T) []byte) []byte {
	be, start := binary.BigEndian, len(b)+1
	b = append(be.AppendUint32(append(b, codeArray|wide, 0, 0, 0, 0), uint32(len(list))), code|wide)
	for _, v := range list {
		at := len(b)
		b = data(append(b, 0, 0, 0, 0), v)
		be.PutUint32(b[at:], uint32(len(b)-at-4))
	}
	be.PutUint32(b[start:], uint32(len(b)-start-4))
	return b
}
