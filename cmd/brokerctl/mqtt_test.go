package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// addMeters leaves a session and two retained messages in a vhost, until the test ends.
func (n *testNode) addMeters(t *testing.T, vhost string) {
	b := n.node.Broker()
	a, err := b.Act(t.Context(), nil, vhost)
	testmust.Succeed(t, err)
	q, err := mqttsession.Of(a).DeclareMQTTSession("meter-7", time.Hour)
	testmust.Succeed(t, err)
	testmust.Succeed(t, mqttsession.Of(a).SetMQTTBinding(mqttsession.Subscription{Filter: "tariffs/v1.2/+", Options: 2}.Binding("amq.topic", q.Name), true))
	_, err = a.PurgeQueue(q.Name) // waits for a leader
	testmust.Succeed(t, err)
	for _, topic := range []string{"meters/7/status", "meters/8/status"} {
		r := block.Record{Exchange: []byte("amq.topic")}
		new(convert.TopicRules).FromMQTT(nil, &wiremqtt.Message{Topic: []byte(topic), Payload: []byte("online"), QoS: 1, Retain: true}, 1, &r)
		testmust.Succeed(t, b.MQTT().Store().RetainAll(vhost, []mqttstore.Retained{{Topic: topic, Record: block.AppendRecord(nil, &r)}}))
	}
	store := b.State().AnyQueue(vhost, meta.MQTTStore)
	t.Cleanup(func() { // it may be gone with its vhost
		_, _ = b.Cluster().Propose(context.Background(), meta.DeleteQueue{VHost: vhost, Name: store.Name, ID: store.ID})
	})
}

func TestMQTTInBackupAndGoneWithVHost(t *testing.T) {
	t.Parallel()
	nodes, _ := startNodes(t, "node")
	n, dir := nodes[0], filepath.Join(testdir.New(t), "backup")
	n.csv(t, "vhosts create grid")
	n.addMeters(t, "grid")
	n.must(t, "backup", "create", dir, "--vhost", "grid")
	n.must(t, "backup", "restore", dir, "--vhost", "grid", "--as", "copy")
	n.must(t, "vhosts", "delete", "grid", "--yes")
	n.csv(t, "vhosts create grid")
	for line, want := range map[string]string{
		"mqtt retained list --vhost copy": "meters/7/status,1,6,online meters/8/status,1,6,online",
		"mqtt retained list --vhost grid": "",
		"mqtt sessions list --vhost copy": "meter-7,3600,1",
	} {
		columns := " --columns topic,qos,payload_bytes,preview"
		if strings.Contains(line, "sessions") {
			columns = " --columns client_id,expiry_seconds,subscriptions"
		}
		if got := strings.Join(strings.Fields(n.csv(t, line+columns)), " "); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestBackupWarnsOfWaitingQoS2(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	nodes, _ := startNodes(t, "node")
	n, b := nodes[0], nodes[0].node.Broker()
	_, err := b.Admin().PutPolicy(t.Context(), meta.Policy{VHost: "/", Name: "full", Pattern: ".*", Definition: []byte(`{"max-length":0,"overflow":"reject-publish"}`)})
	testmust.Succeed(t, err)
	n.addMeters(t, "/")
	id := mqttsession.Find(b.State(), "/", "meter-7").Queue().ID
	_, err = b.MQTT().Store().Claim("/", id, 1)
	testmust.Succeed(t, err)
	m := mqttstore.Message{Record: block.AppendRecord(nil, &block.Record{Properties: []byte{0, 0}}), Targets: []uint64{id}}
	testmust.Succeed(t, b.MQTT().Store().Write("/", mqttstore.Write{Session: id, Owner: 1, Number: 1, Messages: []mqttstore.Message{m}}))
	r := runWith("", n.here([]string{"backup", "create", filepath.Join(testdir.New(t), "backup")})...)
	if r.code != 0 || !strings.Contains(r.errs, "QoS 2 of vhost '/': 1 wait") {
		t.Errorf("got exit code %d and %q, want a warning", r.code, r.errs)
	}
}
