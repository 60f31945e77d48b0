package shell

import "testing"

func TestServerGoesByTheProgramsName(t *testing.T) {
	for program, want := range map[string]string{
		"/usr/sbin/rabbitmq-server": "rabbitmq-server", "rabbitmqctl": "rabbitmq-server", "/opt/rabbitmq/brokerd": "brokerd", "brokerctl": "brokerd",
	} {
		if got := serverFor(program); got != want {
			t.Errorf("%s advises %s, want %s", program, got, want)
		}
	}
}
