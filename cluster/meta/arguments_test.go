package meta

import (
	"reflect"
	"testing"
)

// TestArgumentCommands checks that no earlier release gets a command that it would apply differently.
func TestArgumentCommands(t *testing.T) {
	t.Parallel()
	former := [][]byte{[]byte("a"), {}}
	for _, c := range []struct {
		command Command
		version uint32
	}{
		{SetQueueArguments{ID: 1, Arguments: []byte("b")}, FeatureMQTT},
		{SetQueueArguments{ID: 1, Replaces: ArgumentsDigest(nil, nil)}, FeatureAltering},
		{SetQueueArguments{ID: 1, Former: former}, FeatureAltering},
		{SetExchangeArguments{VHost: "/", Name: "x", Arguments: []byte("b"), Former: former, Replaces: 7}, FeatureAltering},
		{DeclareQueue{Queue{Name: "q", Former: former}}, FeatureAltering},
		{DeclareExchange{Exchange: Exchange{Name: "x", Former: former}}, FeatureAltering},
	} {
		if v := versionOf(c.command); v != c.version {
			t.Errorf("%+v has version %d, want %d", c.command, v, c.version)
		}
		if got, err := decodeCommand(c.command.encode()); err != nil || !reflect.DeepEqual(got, c.command) {
			t.Errorf("%+v is decoded as %+v, %v", c.command, got, err)
		}
	}
}
