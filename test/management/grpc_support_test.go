package management

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"io"
	"log/slog"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// plantSecrets puts "hush" wherever a secret or a body can go.
func (d *desk) plantSecrets() {
	t, uri := d.t, "amqp://ann:hush@"+d.Nodes[0].AMQP()
	put := func(path, body string, status int) { t.Helper(); d.ask("guest", "PUT "+path, body, status) }
	put("users/ann", `{"password":"hush-password","tags":""}`, 201)
	put("users/bob", `{"password_hash":"`+strings.Repeat("hush", 12)+`","tags":""}`, 201)
	put("global-parameters/own", `{"value":{"anything":"hush"}}`, 201)
	put("parameters/shovel/%2F/s", `{"value":{"src-uri":["`+uri+`?server_name_indication=hush"],"src-queue":"in","dest-uri":"amqp://","dest-queue":"q",
		"dest-publish-properties":{"app_id":"hush"}}}`, 201)
	put("parameters/shovel/%2F/typo", `{"value":{"src-uri":"ann:hush@nowhere","src-queue":"in","dest-uri":"amqp://","dest-queue":"q"}}`, 400)
	put("parameters/federation-upstream/%2F/u", `{"value":{"uri":"`+uri+`"}}`, 201)
	put("policies/%2F/p", `{"pattern":"^q$","definition":{"federation-upstream":"u"}}`, 201)
	put("exchanges/%2F/x", `{"type":"headers","arguments":{"key":"hush"}}`, 201)
	own := amqp.Table{"key": "hush", "raw": []byte("hush"), "deep": amqp.Table{"list": []any{"hush"}}}
	d.declare("own", own)
	d.declare("q", amqp.Table{"x-queue-type": "quorum"})
	must(t, d.ch.QueueBind("q", "", "x", false, own))
	d.ok(d.ch.Consume("own", "", false, false, false, false, own))
	dial := func(_, address string) (net.Conn, error) { return d.Dial(t.Context(), address) }
	d.ok(amqp.DialConfig(d.Nodes[0].URL(), amqp.Config{Dial: dial, Properties: amqp.Table{"login": "hush", "connection_name": uri}}))
	_, _ = d.DialAMQP("amqp://eyJhush.hush.hush:hush@" + d.Nodes[0].AMQP()) // refused, and logged

	d.send("", "own", "hush")
	d.send("", "q", "hush")
	d.ask("guest", "POST brokerd/queues/%2F/q/messages/"+d.holds("q", "hush")[0].Ref+"/move", `{"queue":"q","payload":"hush","headers":{"name":"hush"}}`, 200)
	d.ask("guest", "POST exchanges/%2F/x/publish", `{"routing_key":"","properties":{"headers":{"name":"hush"}},"payload":"hush","payload_encoding":"string"}`, 200)
	d.ask("guest", "GET auth/hash_password/hush", "", 200)
	steps, err := d.RedriveMessages(t.Context(), &adminv1.RedriveMessagesRequest{Vhost: "/", Name: "q", Filter: &adminv1.MessageFilter{BodyContains: "hush"}})
	must(t, err)
	must(t, paging.Each(steps.Recv, func(*adminv1.RedriveMessagesResponse) error { return nil }))
	m := wiremqtt.Publish{Message: wiremqtt.Message{Topic: []byte("t"), Payload: []byte("hush"), Retain: true}}
	device := d.device(0, wiremqtt.Connect{Version: wiremqtt.V5, ClientID: []byte("device"), Will: m.Message,
		Properties: wiremqtt.Properties(nil).Add(wiremqtt.Property{ID: wiremqtt.UserProperty, Name: []byte("key"), Data: []byte("hush")})})
	must(t, device.Send(m.Append(nil, device.Version)))
	const login = "CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\x00"
	for _, frames := range []string{"CONNECT\nlogin:ann\npasscode:hush\n\n\x00", "CONNECT\npasscode hush\n\n\x00", "hush hush\n\n\x00",
		login + "SEND\ndestination:/queue/s\n\na\x00hush\n\n\x00", login + "SEND\ndestination:/queue/s\nhush\n\n\x00"} {
		for _, address := range []string{d.Nodes[0].STOMP(), d.Nodes[0].AMQP(), d.Nodes[0].MQTT()} {
			nc, err := dial("", address)
			must(t, err)
			d.ok(io.WriteString(nc, frames))
		}
	}
	time.Sleep(5 * time.Second)
}

// unpack returns the files of an archive, with the profiles decompressed.
func unpack(t *testing.T, archive []byte) map[string]string {
	z, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	must(t, err)
	files := map[string]string{}
	for _, f := range z.File {
		r, err := f.Open()
		if err == nil && strings.HasSuffix(f.Name, ".pprof") {
			r, err = gzip.NewReader(r)
		}
		must(t, err)
		data, err := io.ReadAll(r)
		must(t, err)
		files[f.Name] = string(data)
	}
	return files
}

func TestSupportArchive(t *testing.T) {
	testwait.Long(t)
	planted := regexp.MustCompile(`hush|aHVza|68757368`) // also in base64 and hex
	atDesk(t, func(t *testing.T, d *desk) {
		check := func(archive []byte, want map[string]string) map[string]string {
			t.Helper()
			files := unpack(t, archive)
			for name, text := range files {
				for _, at := range planted.FindAllStringIndex(text, 5) {
					t.Errorf("%s has %q", name, text[max(at[0]-200, 0):at[1]])
				}
			}
			for name, text := range want {
				if !strings.Contains(files[name], text) {
					t.Errorf("%s lacks %q: %.2000s", name, text, files[name])
				}
			}
			return files
		}
		d.plantSecrets()
		want := map[string]string{"cluster/queues.json": `"own"`, "cluster/parameters.json": d.Nodes[0].AMQP(), "cluster/connections.json": "device",
			"cluster/policies.json": `\"u\"`, "nodes/n1/log.txt": "refused", "nodes/n3/log.txt": "PutParameter", "nodes/n1/settings.json": "cluster.secret",
			"cluster/standby.json": "standby", "nodes/n1/status.json": `"n1"`, "nodes/n1/goroutine.pprof": "brokerd", "nodes/n3/heap.pprof": "inuse_space"}
		if files := check([]byte(d.ask("guest", "POST brokerd/support", "", 200)), want); strings.Contains(files["README.txt"], "Missing") {
			t.Error(files["README.txt"])
		}
		d.Isolate(d.Nodes[1]) // so that calls to it hang
		want["README.txt"] = "nodes/n2/"
		check([]byte(d.ask("guest", "POST brokerd/support", "", 200)), want)

		d.Nodes[0].Kill()
		time.Sleep(10 * time.Second)
		r, err := d.CollectSupport(t.Context(), &adminv1.CollectSupportRequest{})
		must(t, err)
		check(r.GetArchive(), map[string]string{"README.txt": "nodes/n1/", "nodes/n3/log.txt": "n1", "cluster/queues.json": "QUEUE_STATE_DOWN"})
	}, func(c *config.Config) {
		c.Log.Level = slog.LevelDebug
		c.Cluster.Secret, c.STOMP.Password, c.AMQP.AnonymousPass = "hush, the secret of the cluster", "hush", "hush"
		c.Auth.LDAP.BindPassword, c.OAuth2.Page.ClientSecret = "hush", "hush"
	})
}
