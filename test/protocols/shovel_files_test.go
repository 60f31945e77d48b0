package protocols

import (
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/youmark/pkcs8"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestLinksUseConfiguredFiles(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		write := func(name string, content []byte) string {
			testmust.Succeed(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
			return filepath.Join(dir, name)
		}
		made := must(certs.Create(certs.Request{Dir: dir, Nodes: []string{"n"}, Clients: []string{"guest"}, Valid: time.Hour}))
		server, client := made.Nodes[0], made.Clients[0]
		key := must(pkcs8.MarshalPrivateKey(must(tls.LoadX509KeyPair(client.Cert, client.Key)).PrivateKey, []byte("a+b"), nil))
		locked := write("locked.pem", pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: key}))
		secret := write("secret", nil)
		file := func(parameter, path string) string { return "&" + parameter + "=" + url.QueryEscape(path) }
		var base string
		n := testcluster.Start(t, 1, func(c *config.Config) {
			c.AMQP.TLS.ServerTLS = config.ServerTLS{Cert: server.Cert, Key: server.Key, CA: made.CA, ClientCerts: config.ClientCertsRequire}
			c.AMQP.TLS.Listen, c.STOMP.Listen, c.LoopbackUsers = c.STOMP.Listen, nil, nil
			base = "amqps://guest@" + c.AMQP.TLS.Listen[0] + "?auth_mechanism=external&server_name_indication=n&versions=tlsv1.2"
			uri := base + file("cacertfile", made.CA) + file("certfile", client.Cert) + file("keyfile", locked) + "&password=a+b"
			c.Definitions.Load = write("definitions.json", must(json.Marshal(keys{"parameters": []keys{
				{"component": "shovel", "vhost": "/", "name": "s", "value": keys{"src-uri": "amqp://", "src-queue": "from", "dest-uri": uri, "dest-queue": "to"}},
				{"component": "federation-upstream", "vhost": "/", "name": "u", "value": keys{"uri": base + file("password_file", secret)}},
			}})))
		}).Nodes[0]
		s := shovelSiteAt(t, n.Node())
		s.await(link.Running, "")
		s.publish("", "from", numbered(3)...)
		s.holds("to", 3)
		if !strings.Contains(n.Log(), "parameters=versions") {
			t.Error("the log does not name the ignored parameter")
		}

		tenant := s.addUser("pat", ".*")
		for _, c := range []struct {
			author      meta.Author
			query, want string
		}{
			{administrator, file("certfile", server.Cert) + file("keyfile", server.Key), "<nil>"},
			{administrator, file("password_file", server.Key), "secrets_dir"},
			{administrator, file("password_file", secret), "secrets_dir"},
			{tenant, file("cacertfile", made.CA), "<nil>"},
			{tenant, file("cacertfile", secret), "secrets_dir"},
			{tenant, file("certfile", client.Cert), "secrets_dir"},
		} {
			if err := s.setAs(c.author, keys{"dest-uri": base + c.query}); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%+v with %s: got %v, want %s", c.author, c.query, err, c.want)
			}
		}
		plain := strings.Replace(base, "amqps:", "amqp:", 1)
		s.must(s.setAs(tenant, keys{"dest-uri": plain + file("cacertfile", secret) + file("certfile", secret) + file("keyfile", secret)}))
		if err := s.setAs(tenant, keys{"dest-uri": plain + file("password_file", secret)}); !strings.Contains(fmt.Sprint(err), "secrets_dir") {
			t.Errorf("a password_file without TLS: got %v, want a refusal", err)
		}
		s.must(s.setAs(meta.Author{}, keys{"dest-uri": base + file("cacertfile", secret)}))
		s.await(link.Disabled, "cacertfile needs the setting links.secrets_dir")
	})
}
