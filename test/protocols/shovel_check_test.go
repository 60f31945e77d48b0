package protocols

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestRefusals(t *testing.T) {
	t.Parallel()
	s := startShovelSite(t)
	author, remote := s.addUser("pat", `^(from|to|amq\..*)$`), s.Addrs()[0]
	s.must(s.ch.QueueBind("from", "k.*", "amq.topic", false, nil))
	for _, c := range []struct {
		changes keys
		want    string
	}{
		{keys{"dest-uri": nil}, "dest-uri: want a URI"},
		{keys{"dest-uri": "http://u:hunter2@" + remote}, "neither amqp"},
		{keys{"src-uri": []any{"amqp://", 1}}, "src-uri"},
		{keys{"src-queue": nil, "src-queu": "from"}, "src-queu: got an unknown key"},
		{keys{"src-queue": nil}, "src-queue or src-exchange"},
		{keys{"src-exchange": "x"}, "no src-exchange beside"},
		{keys{"dest-queue": strings.Repeat("q", 256)}, "255 bytes"},
		{keys{"dest-protocol": "amqp10"}, "dest-address: want an address"},
		{keys{"dest-protocol": "amqp10", "dest-address": "a"}, "a URI with a host"},
		{s.over10(keys{"src-uri": "amqp://" + remote}, "dest", "/queues/fro%6d"), "feeds itself"},
		{s.over10(keys{"src-delete-after": "queue-length"}, "src", "a"), "never or a number"},
		{keys{"ack-mode": "never"}, "on-confirm"},
		{keys{"ack-mode": "no-ack", "delete-after": 3}, "delete-after"},
		{keys{"src-delete-after": []int{3}}, "src-delete-after"},
		{keys{"src-prefetch-count": 70000}, "0 to 65535"},
		{keys{"dest-publish-properties": keys{"priority": "high"}}, "dest-publish-properties.priority"},
		{keys{"dest-queue": "from", "dest-uri": "amqp:///%2f"}, "feeds itself"},
		{keys{"dest-queue": "from", "src-uri": "amqp://" + remote, "dest-uri": "amqp://u:hunter2@" + remote}, "feeds itself"},
		{keys{"dest-queue": nil}, "feeds itself"},
		{keys{"dest-queue": nil, "dest-exchange": "amq.topic"}, "feeds itself"},
		{keys{"dest-queue": nil, "dest-exchange": "amq.topic", "dest-exchange-key": "k.1"}, "feeds itself"},
		{keys{"dest-queue": nil, "src-queue": nil, "src-exchange": "amq.direct"}, "feeds itself"},
		{keys{"src-uri": "amqp:///other"}, "'pat' has no access to vhost 'other'"},
		{keys{"src-protocol": "local", "src-uri": "amqp://" + remote + "/other"}, "no access to vhost"},
		{keys{"src-queue": "private"}, "no read access to queue 'private'"},
		{keys{"dest-queue": nil, "dest-exchange": "private"}, "no write access"},
		{keys{"src-uri": "amqp://guest@"}, "login refused"},
		{keys{"dest-uri": "amqp://u@" + remote + "?password_file=p"}, "links.secrets_dir"},
	} {
		err := s.setAs(author, c.changes)
		if _, ok := errors.AsType[*cluster.ArgumentError](err); !ok || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v: got %v, want %q", c.changes, err, c.want)
		}
	}
	s.must(s.setAs(author, keys{"dest-queue": nil, "dest-exchange": "amq.topic", "dest-exchange-key": "other"}))
}

func TestAuthorsRights(t *testing.T) {
	t.Parallel()
	s := startShovelSite(t)
	s.publish("", "from", amqp.Publishing{}, amqp.Publishing{UserId: "guest"})
	s.must(s.setAs(s.addUser("pat", ".*"), nil))
	s.await(link.Blocked, "user_id property set to 'guest' but authenticated user was 'pat'")
	s.holds("to", 1)
	s.must(s.Broker().Admin().DeleteUser(t.Context(), "pat"))
	s.await(link.Failed, "'pat'")
	s.set(nil)
	s.holds("to", 2)
}

func TestLoopbackUsersAreForAdministrators(t *testing.T) {
	t.Parallel()
	s := startShovelSite(t, func(c *config.Config) { c.LoopbackUsers = []string{"guest", "inside"} })
	author := s.addUser("pat", ".*")
	s.addUser("inside", ".*")
	for login, refusal := range map[string]string{"": "only an administrator", "inside:hunter2@": "ACCESS_REFUSED"} {
		definition := keys{"src-uri": "amqp://" + login + s.Addrs()[0]}
		s.must(s.setAs(author, definition))
		s.await(link.Failed, refusal)
		s.set(definition)
		s.await(link.Running, "")
	}
}

func TestDisabled(t *testing.T) {
	t.Parallel()
	s := startShovelSite(t)
	s.must(s.setAs(meta.Author{}, nil))
	got := s.await(link.Disabled, "brokerctl shovels enable s --vhost /")
	if err := s.Links().Restart(t.Context(), got.Key); !errors.Is(err, link.ErrNoJob) {
		t.Errorf("restart: got %v, want ErrNoJob", err)
	}
}

func TestPasswordFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := startShovelSite(t, func(c *config.Config) { c.Links.SecretsDir = dir })
	author := s.addUser("pat", ".*")
	s.must(errors.Join(os.Mkdir(filepath.Join(dir, "%2F"), 0o700),
		os.WriteFile(filepath.Join(dir, "shared"), []byte("hunter2 is wrong"), 0o600),
		os.WriteFile(filepath.Join(dir, "%2F", "own"), []byte("hunter2\n"), 0o600),
		os.Symlink("../shared", filepath.Join(dir, "%2F", "link"))))
	with := func(file string) keys {
		return keys{"dest-uri": "amqp://pat@" + s.Addrs()[0] + "?auth_mechanism=amqplain&password_file=" + file}
	}
	for file, who := range map[string]meta.Author{"shared": author, "%252F/../shared": author, "../beside": administrator} {
		if err := s.setAs(who, with(file)); err == nil || !strings.Contains(err.Error(), "must be in") {
			t.Errorf("%s: got %v, want a refusal", file, err)
		}
	}
	s.must(s.setAs(author, with("%252F/link")))
	s.await(link.Failed, "password_file")
	s.set(with("shared"))
	if got := fmt.Sprint(s.await(link.Failed, "ACCESS_REFUSED")); strings.Contains(got, "hunter2") {
		t.Errorf("the status has the password: %s", got)
	}
	s.must(s.setAs(author, with("%252F/own")))
	s.await(link.Running, "")
}

func TestDefinitionsAtStart(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "definitions.json")
	testmust.Succeed(t, os.WriteFile(file, []byte(`{"parameters": [
		{"vhost": "/", "component": "shovel", "name": "s", "value": {"src-uri": "amqp://", "src-queue": "from", "dest-uri": "amqp://", "dest-queue": "to"}},
		{"vhost": "/", "component": "shovel", "name": "wrong", "value": {"src-uri": "amqp://"}}]}`), 0o600))
	s := startShovelSite(t, func(c *config.Config) { c.Definitions.Load = file })
	s.await(link.Running, "")
	if got := s.Links().Statuses(shovel.Component)[1]; got.State != link.Disabled || !strings.Contains(got.Reason, "dest-uri") {
		t.Errorf("got %+v, want it disabled for its dest-uri", got)
	}
}
