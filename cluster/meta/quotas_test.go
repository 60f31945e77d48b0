package meta

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestQuotasNeedTheirVersion(t *testing.T) {
	t.Parallel()
	commands := func(key, limit string) []Command {
		value := []byte(`{"` + limit + `": 0}`)
		return []Command{
			DeclareQueue{Queue: Queue{Arguments: wire.Table{}.Set("x-"+key, wire.String("block-publish")).Encode()}},
			PutPolicy{Policy: Policy{Definition: []byte(`{"` + key + `": "block-publish"}`)}},
			PutParameter{Parameter: Parameter{Component: "vhost-limits", Value: value}},
			PutParameter{Parameter: Parameter{Component: "user-limits", Value: value}},
		}
	}
	for want, list := range map[uint32][]Command{13: commands("overflow", "max-publish-rate"), 1: commands("dead-letter-exchange", "max-connections")} {
		for _, c := range list {
			if got := versionOf(c); got != want {
				t.Errorf("%+v has version %d, want %d", c, got, want)
			}
		}
	}
}
