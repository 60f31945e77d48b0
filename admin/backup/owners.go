package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// ownerField is the field of a definition that names its owner.
const ownerField = "brokerd_owner"

// withoutOwners removes the owners from the definitions of one vhost. A copy under another name has
// none: no file of theirs lists it, so their next prune would delete it.
func withoutOwners(data []byte) ([]byte, error) {
	if !bytes.Contains(data, []byte(ownerField)) {
		return data, nil
	}
	var all definition
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, definitionsFile, err)
	}
	delete(all, ownerField)
	for _, section := range vhostSections {
		if len(all[section]) == 0 {
			continue
		}
		var items []definition
		if err := json.Unmarshal(all[section], &items); err != nil {
			return nil, fmt.Errorf("%w: %s: %s: %w", ErrDamaged, definitionsFile, section, err)
		}
		for _, i := range items {
			delete(i, ownerField)
		}
		all[section], _ = json.Marshal(items) // it has just been decoded
	}
	return json.Marshal(all)
}
