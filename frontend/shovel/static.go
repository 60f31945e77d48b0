package shovel

import (
	"encoding/json"
	"errors"
	"maps"
	"reflect"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/redact"
)

// A static shovel comes from a node's configuration. Its mark is in the definition, so that it
// survives a backup. Older releases ignore the key.
const ownerKey, staticOwner = "internal_owner", "links.shovels"

// Static returns a copy of a definition with the mark of a static shovel.
func Static(definition map[string]any) map[string]any {
	marked := map[string]any{}
	maps.Copy(marked, definition)
	marked[ownerKey] = staticOwner
	return marked
}

// IsStatic reports whether p, which may be nil, is a static shovel. Only administrators may read or
// change those, because they do not belong to the vhost that holds them.
func IsStatic(p *meta.Parameter) bool {
	var keys map[string]any
	return p != nil && p.Component == Component && json.Unmarshal(p.Value, &keys) == nil && keys[ownerKey] == staticOwner
}

// Concealed reports whether p is a static shovel whose passwords only backups and standbys get. An
// administrator of the broker need not be one of the machine whose configuration has them.
func Concealed(s *meta.State, p *meta.Parameter) bool {
	return IsStatic(p) && upgrade.StaticShovels.In(s)
}

// Shown returns any parameter as a listing may show it.
func Shown(s *meta.State, p *meta.Parameter) *meta.Parameter {
	if !Concealed(s, p) {
		return p
	}
	shown := *p
	shown.Value = []byte(redact.Passwords(string(p.Value)))
	return &shown
}

// Unmasked returns the value of p, with the stored passwords in the keys that are as Shown gave
// them. A client can thus write back what it has read. A changed URI gets no password, which could
// otherwise be sent to any host, and neither does a shovel that is no longer static.
func Unmasked(s *meta.State, p *meta.Parameter) ([]byte, error) {
	old := s.Parameter(p.VHost, p.Component, p.Name)
	if !Concealed(s, old) || !IsStatic(p) {
		return p.Value, nil
	}
	var stored, result map[string]json.RawMessage
	var shown, given map[string]any
	err := errors.Join(json.Unmarshal(old.Value, &stored), json.Unmarshal(p.Value, &result),
		json.Unmarshal(Shown(s, old).Value, &shown), json.Unmarshal(p.Value, &given))
	if err != nil {
		return nil, err
	}
	for key, value := range given {
		if reflect.DeepEqual(value, shown[key]) {
			result[key] = stored[key]
		}
	}
	return json.Marshal(result)
}
