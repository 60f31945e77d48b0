package wire10

// BodyEnd returns where the first section ends that b, the start of a message, holds only in part.
// That is usually the body. It returns 0 if b does not tell.
func BodyEnd(b []byte) int64 {
	for rest := b; ; {
		code, content, err := checkConstructor(rest, 0)
		if err != nil {
			return 0
		}
		var whole bool
		if _, rest, whole = cutData(code, content); whole {
			continue
		}
		const sizeLen = 4
		if category := code >> 4; len(content) < sizeLen || category != 0xb && category != 0xd && category != 0xf {
			return 0
		}
		return int64(len(b)-len(content)) + sizeLen + int64(bigEndian(content[:sizeLen]))
	}
}
