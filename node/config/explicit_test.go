package config

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/upgrade"
)

func TestOnlyAnExplicitSettingAdoptsAChange(t *testing.T) {
	t.Setenv("BROKERD_QUEUE_STRICT_POLICIES", "true")
	fromRabbitMQ := Preset{Value: "true", Source: Source{Origin: FromFile, Name: "rabbitmq.conf:1"}}
	c, err := Presets{"queue.strict_policies": fromRabbitMQ, "mqtt.sparkplug": fromRabbitMQ}.Load(nil)
	if err != nil {
		t.Fatal(err)
	}
	for change, row := range upgrade.All() {
		if got := upgrade.ExplicitOf(c.IsExplicit).Has(change, nil); got != (change == upgrade.StrictPolicies) {
			t.Errorf("%s is adopted: %v", row.Name, got)
		}
		if row.Setting != "" && findKey(row.Setting) == nil {
			t.Errorf("%s names the unknown setting %s", row.Name, row.Setting)
		}
	}
}
