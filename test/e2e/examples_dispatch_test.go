//go:build e2e

package e2e

import "testing"

// TestDispatchExamples runs the examples of groups, leases and least-busy, which are in Python only.
func TestDispatchExamples(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	for name, want := range map[string]string{
		"message_groups": "ada: created paid sent\nbob: created paid sent\n",
		"least_busy":     "first: film\nsecond: icon\nsecond: logo\nsecond: photo\n",
		"leases":         "first takes the film and hangs\nsecond takes it over\nsecond is done\nfirst acknowledges late, and its channel is still open\n",
	} {
		command, env, err := exampleLanguages["python"].find(t, "../../examples/python/"+name+".py")
		if err != nil {
			missing(t, "%v", err)
		}
		if out, err := run(t, 2*patience, append(env, "AMQP_URL="+b.url()), command[0], command[1:]...); err != nil || out != want {
			t.Errorf("%s: %v, it printed\n%swant\n%s", name, err, out, want)
		}
	}
	b.stop()
}
