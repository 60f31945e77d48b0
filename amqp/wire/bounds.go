package wire

// Limits on a table that a client or an operator sends. Any table that fits in a frame of the
// default size is within them. Stored tables are exempt, because they may predate the limits.
const (
	MaxTableLen = 1 << 20 // bytes, encoded
	MaxValues   = 1 << 17 // fields and array elements at all depths

	// MaxRequestValues bounds a whole request or definition: a table and the fields around it.
	MaxRequestValues = MaxValues + 1024
)

// CheckBounds returns PRECONDITION_FAILED for table content beyond [MaxTableLen] or [MaxValues]. It
// decodes nothing, and leaves malformed content to [ParseTable].
func CheckBounds(content []byte) *Error {
	if len(content) > MaxTableLen {
		return Errorf(PreconditionFailed, "field table has %d bytes, want at most %d", len(content), MaxTableLen)
	}
	return CheckValues(content)
}

// CheckValues is CheckBounds for the headers of a message, whose length only the frame bounds.
func CheckValues(content []byte) *Error {
	if len(content) <= MaxValues { // a value takes at least a byte
		return nil
	}
	if n := CountValues(content); n > MaxValues {
		return Errorf(PreconditionFailed, "field table has %d values, want at most %d", n, MaxValues)
	}
	return nil
}

// CountValues returns the fields and array elements of table content, or 0 if it is malformed.
func CountValues(content []byte) int {
	if checkFields(content, 1) != nil {
		return 0
	}
	return countValues(RawValue{KindTable, content})
}

// countValues returns the number of values inside a checked value.
func countValues(v RawValue) (n int) {
	for b := v.Data; len(b) > 0; {
		var inner RawValue
		switch v.Kind {
		case KindTable:
			_, inner, b = nextField(b)
		case KindArray:
			inner, b = nextValue(b)
		default:
			return 0
		}
		n += 1 + countValues(inner)
	}
	return n
}
