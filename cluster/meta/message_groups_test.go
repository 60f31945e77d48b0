package meta

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestMessageGroupsNeedTheirVersion(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]uint32{"group-by": FeatureMessageGroups, "group-by-hand": 1} {
		for _, c := range []Command{
			DeclareQueue{Queue: Queue{Arguments: wire.Table{}.Set("x-"+key, wire.String("group-id")).Encode()}},
			PutPolicy{Policy: Policy{Definition: []byte(`{"` + key + `":"group-id"}`)}},
		} {
			if got := versionOf(c); got != want {
				t.Errorf("%T with %s has version %d, want %d", c, key, got, want)
			}
		}
	}
}

func TestACommandHasTheGreatestVersionOfItsFeatures(t *testing.T) {
	t.Parallel()
	grouped := wire.Table{}.Set("x-group-by", wire.String("group-id")).Encode()
	if got := versionOf(DeclareQueue{Queue: Queue{Name: MQTTStore, Type: TypeStore, Group: 1, Arguments: grouped}}); got != FeatureWills {
		t.Errorf("version %d, want %d", got, FeatureWills)
	}
	for _, k := range gatedKeys {
		if k.feature > CommandVersion {
			t.Errorf("%+v is newer than CommandVersion", k)
		}
	}
}
