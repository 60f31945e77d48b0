package deadletter

import "github.com/brokerd/brokerd/amqp/wire"

// RemovedCC returns the content of the CC array that [Letter] has removed from properties, or nil.
// deaths is the number of deaths since the publish. An entry of x-death that counts more came with
// the publish, so its keys may be those of another message. It does not allocate.
func RemovedCC(properties []byte, deaths int) []byte {
	var l letter
	if deaths == 0 || wire.ScanProperties(properties, &l.view) != nil {
		return nil
	}
	l.readHeaders()
	if l.copies != nil {
		return nil
	}
	r, left := deathReader{rest: l.past}, int64(deaths)
	for d := (rawDeath{}); r.next(&d) && d.count > 0 && d.count <= left; left -= d.count {
		if keys := d.copies(); len(keys) > 0 {
			return keys
		}
	}
	return nil
}

// copies returns the encoded routing keys after the first.
func (d *rawDeath) copies() []byte {
	for rest := d.fields; len(rest) > 0; {
		var f field
		f, rest = splitField(rest)
		if string(f.name) == fieldKeys && f.kind() == wire.KindArray && len(f.content()) > 0 {
			_, keys := splitValue(f.content())
			return keys
		}
	}
	return nil
}
