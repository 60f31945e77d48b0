package durable

import (
	"encoding/json"
	"hash/crc32"
)

// Checksum returns the CRC-32 of the JSON form of v, which must be encodable. A small JSON file
// stores it in a field of its own, which is zero while it is computed.
func Checksum(v any) uint32 {
	b, _ := json.Marshal(v) // the caller reports the error when it encodes v
	return crc32.ChecksumIEEE(b)
}
