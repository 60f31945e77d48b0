package wire10

import (
	"encoding/binary"
	"math"
)

// Kind is a primitive type, regardless of which of its encodings a value uses.
type Kind uint8

// The primitive types. Decimal stands for all three widths.
const (
	Null Kind = iota
	Bool
	Ubyte
	Ushort
	Uint
	Ulong
	Byte
	Short
	Int
	Long
	Float
	Double
	Decimal
	Char
	Timestamp
	UUID
	Binary
	String
	Symbol
	List
	Map
	Array
)

// Format codes (section 1.6). The upper four bits give the width of the value or of its size.
const (
	codeDescribed  = 0x00
	codeNull       = 0x40
	codeTrue       = 0x41
	codeFalse      = 0x42
	codeUint0      = 0x43
	codeUlong0     = 0x44
	codeList0      = 0x45
	codeUbyte      = 0x50
	codeByte       = 0x51
	codeSmallUint  = 0x52
	codeSmallUlong = 0x53
	codeSmallInt   = 0x54
	codeSmallLong  = 0x55
	codeBool       = 0x56
	codeUshort     = 0x60
	codeShort      = 0x61
	codeUint       = 0x70
	codeInt        = 0x71
	codeFloat      = 0x72
	codeChar       = 0x73
	codeDecimal32  = 0x74
	codeUlong      = 0x80
	codeLong       = 0x81
	codeDouble     = 0x82
	codeTimestamp  = 0x83
	codeDecimal64  = 0x84
	codeDecimal128 = 0x94
	codeUUID       = 0x98
	codeBinary     = 0xa0
	codeString     = 0xa1
	codeSymbol     = 0xa3
	codeList       = 0xc0
	codeMap        = 0xc1
	codeArray      = 0xe0

	// wide is set in the codes from codeBinary on if size and count take four bytes instead of one.
	wide = 0x10
)

var kinds = [256]Kind{
	codeTrue: Bool, codeFalse: Bool, codeBool: Bool,
	codeUbyte: Ubyte, codeUshort: Ushort, codeByte: Byte, codeShort: Short,
	codeUint0: Uint, codeSmallUint: Uint, codeUint: Uint,
	codeUlong0: Ulong, codeSmallUlong: Ulong, codeUlong: Ulong,
	codeSmallInt: Int, codeInt: Int, codeSmallLong: Long, codeLong: Long,
	codeFloat: Float, codeDouble: Double,
	codeDecimal32: Decimal, codeDecimal64: Decimal, codeDecimal128: Decimal,
	codeChar: Char, codeTimestamp: Timestamp, codeUUID: UUID,
	codeBinary: Binary, codeBinary | wide: Binary,
	codeString: String, codeString | wide: String,
	codeSymbol: Symbol, codeSymbol | wide: Symbol,
	codeList0: List, codeList: List, codeList | wide: List,
	codeMap: Map, codeMap | wide: Map,
	codeArray: Array, codeArray | wide: Array,
}

// Value is a validated value that points into the parsed bytes. The zero Value is null. Methods
// look through descriptors, and return a zero result for a value of another kind than they read.
type Value struct {
	descriptors []byte // the constructor up to the format code
	data        []byte // what follows the format code and the size
	code        byte
}

// Kind returns the primitive type of v.
func (v Value) Kind() Kind { return kinds[v.code] }

// IsText reports whether v is a string or a symbol.
func (v Value) IsText() bool { return v.Kind() == String || v.Kind() == Symbol }

// Described splits off the outermost descriptor, which is null if v has none.
func (v Value) Described() (descriptor, inner Value) {
	if len(v.descriptors) > 0 {
		descriptor, v.descriptors = next(v.descriptors[1:])
	}
	return descriptor, v
}

// Bool reports whether v is the boolean true.
func (v Value) Bool() bool { return v.code == codeTrue || v.code == codeBool && v.data[0] != 0 }

// Uint returns an unsigned integer of any width, or the code point of a char.
func (v Value) Uint() uint64 {
	if k := v.Kind(); k >= Ubyte && k <= Ulong || k == Char {
		return bigEndian(v.data)
	}
	return 0
}

// Int returns a signed integer of any width, or the Unix milliseconds of a timestamp.
func (v Value) Int() int64 {
	if k := v.Kind(); k >= Byte && k <= Long || k == Timestamp {
		unused := 64 - 8*len(v.data)
		return int64(bigEndian(v.data)) << unused >> unused
	}
	return 0
}

// Float returns a float or a double.
func (v Value) Float() float64 {
	switch v.code {
	case codeFloat:
		return float64(math.Float32frombits(binary.BigEndian.Uint32(v.data)))
	case codeDouble:
		return math.Float64frombits(binary.BigEndian.Uint64(v.data))
	}
	return 0
}

// Bytes returns the content of a binary, string, symbol, UUID or decimal.
func (v Value) Bytes() []byte {
	if k := v.Kind(); k >= UUID && k <= Symbol || k == Decimal {
		return v.data
	}
	return nil
}

func bigEndian(b []byte) (n uint64) {
	for _, c := range b {
		n = n<<8 | uint64(c)
	}
	return n
}

// Items iterates over the values in a list, map or array. Keys and values of a map alternate.
type Items struct {
	rest    []byte
	left    int
	element Value // the constructor that an array's elements share; zero for lists and maps
}

// Items returns an iterator over the values in v.
func (v Value) Items() (it Items) {
	if v.code < codeList {
		return it
	}
	w := widths[v.code>>4]
	it.left, it.rest = int(bigEndian(v.data[:w])), v.data[w:]
	if v.code >= codeArray && it.left > 0 {
		it.element, it.rest = nextConstructor(it.rest)
	}
	return it
}

// Len returns the number of values that are left.
func (it *Items) Len() int { return it.left }

// Next returns the next value. Past the end it returns null, which is also what the omitted
// trailing fields of a composite type mean.
func (it *Items) Next() (v Value) {
	if it.left == 0 {
		return v
	}
	it.left--
	if v = it.element; v.code == codeDescribed {
		v, it.rest = nextConstructor(it.rest)
	}
	v.data, it.rest, _ = cutData(v.code, it.rest)
	return v
}

// Lookup returns what the map v holds under a string or symbol key, or null.
func (v Value) Lookup(key string) Value {
	for it := v.Items(); v.Kind() == Map && it.Len() > 0; {
		if k, value := it.Next(), it.Next(); k.IsText() && string(k.data) == key {
			return value
		}
	}
	return Value{}
}
