//go:build e2e

package e2e

import "testing"

func TestBlockPublishExample(t *testing.T) {
	t.Parallel()
	command, env, err := exampleLanguages["python"].find(t, "../../examples/python/block_publish.py")
	if err != nil {
		missing(t, "%v", err)
	}
	const want = "in the queue: 3\nreceived: 0 1 2 3 4 5 6 7 8 9\n"
	if out, err := run(t, patience, append(env, "AMQP_URL="+startBroker(t).url()), command[0], command[1:]...); err != nil || out != want {
		t.Errorf("%v, it printed\n%swant\n%s", err, out, want)
	}
}
