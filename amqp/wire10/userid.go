package wire10

// CheckUserID calls check with each user-id that a reader could find in the message b, unless it is
// empty, and returns the first error. b need not be valid. Other sections are skipped by their size,
// and nothing behind the user-id is looked at, because readers differ in what they tolerate.
func CheckUserID(b []byte, check func(userID []byte) error) error {
	for len(b) > 3 && b[0] == codeDescribed {
		properties, code, content := b[2] == SectionProperties, b[3], b[4:]
		if b[1] != codeSmallUlong || code == codeDescribed {
			var err error
			if code, content, err = checkConstructor(b, 0); err != nil {
				return nil
			}
			descriptor, _ := next(b[1:])
			properties = sectionOf(descriptor) == SectionProperties
		}
		if properties && kinds[code] == List && code >= codeList {
			if id := userIDOf(content, widths[code>>4]); len(id) > 0 {
				if err := check(id); err != nil {
					return err
				}
			}
		}
		_, b, _ = cutData(code, content)
	}
	return nil
}

// userIDOf returns the user-id in a list of properties, which begins with a size and a count of
// width bytes each.
func userIDOf(list []byte, width int) []byte {
	if len(list) < 2*width || bigEndian(list[width:2*width]) <= UserID {
		return nil
	}
	rest, err := check(list[2*width:], 0) // the message-id
	if err != nil {
		return nil
	}
	code, content, err := checkConstructor(rest, 0)
	if err != nil {
		return nil
	}
	id, _, _ := cutData(code, content)
	return id
}
