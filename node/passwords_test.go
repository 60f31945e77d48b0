package node_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func (c *three) askAPI(method, path, body string) error {
	return answerTo(c.HTTPClient(), method, "http://"+c.Nodes[0].HTTP()+"/api/"+path, body)
}

// newHashes sets a password in each way, and returns the algorithms.
func (c *three) newHashes(password string) string {
	ctx, users := c.t.Context(), adminv1.NewUserServiceClient(c.node(0).Admin().As(guestOf(c.node(0)), "test"))
	secret := &adminv1.Secret{Secret: &adminv1.Secret_Password{Password: password}}
	orPanic(users.PutUser(ctx, &adminv1.PutUserRequest{Name: "put", Secret: secret}))
	orPanic(users.PutUser(ctx, &adminv1.PutUserRequest{Name: "set"}))
	orPanic(users.SetPassword(ctx, &adminv1.SetPasswordRequest{Name: "set", Secret: secret}))
	c.failsWith(c.askAPI("POST", "definitions", `{"users": [{"name": "import", "tags": "", "password": "`+password+`"}]}`), "20")
	c.failsWith(c.askAPI("PUT", "users/http", `{"tags": "", "password": "`+password+`"}`), "20")
	_, hash, _ := strings.Cut(c.askAPI("GET", "auth/hash_password/"+password, "").Error(), `{"ok":`)
	c.failsWith(c.askAPI("PUT", "users/hashed", `{"tags": "", "password_hash": `+hash), "20")
	var got []string
	for _, name := range []string{"put", "set", "import", "http", "hashed"} {
		u := c.node(0).Broker().State().User(name)
		if !meta.VerifyPassword(u, password) {
			c.t.Fatalf("user %s does not have its password", name)
		}
		got = append(got, u.HashAlgorithm[strings.LastIndex(u.HashAlgorithm, "_")+1:])
	}
	return strings.Join(got, " ")
}

func TestPasswordHashOfTheDefaultUser(t *testing.T) {
	configured(t, func(c *config.Config) { c.Auth.PasswordHash = "sha256" }, func(c *three, t *testing.T) {
		if got := c.node(0).Broker().State().User("guest").HashAlgorithm; got != meta.HashSHA256 {
			t.Errorf("got %s", got)
		}
	})
}

func TestPasswordHashAppliesOnEveryPathAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		sha512 := func(c *config.Config) { c.Auth.PasswordHash = "sha512" }
		c := &three{testcluster.Start(t, 1, sha512, testcluster.UpgradedFrom(t, meta.Release05)), t}
		if got, want := c.newHashes("before"), "argon2id argon2id argon2id sha256 sha256"; got != want {
			t.Errorf("before the upgrade: got %s, want %s", got, want)
		}
		testmust.Succeed(t, c.Nodes[0].FinishUpgrade(true))
		if got, want := c.newHashes("after"), "sha512 sha512 sha512 sha512 sha512"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestStaticShovelKeepsItsPassword(t *testing.T) {
	const password = "not-for-listings"
	dir := filepath.Join(t.TempDir(), "backup")
	configured(t, func(c *config.Config) {
		withStaticShovel(c)
		c.Links.Shovels[0].Definition["src-uri"] = []any{"amqp://ann:" + password + "@127.0.0.1:1"}
	}, func(c *three, t *testing.T) {
		stored := func(after string) {
			if p := c.node(0).Broker().State().Parameter("/", "shovel", "s"); p == nil || !strings.Contains(string(p.Value), password) {
				t.Fatalf("the password is gone after %s", after)
			}
		}
		time.Sleep(2 * time.Second) // the shovel fails to connect
		ctx, conn := t.Context(), c.node(0).Admin().As(guestOf(c.node(0)), "test")
		parameters, definitions := adminv1.NewParameterServiceClient(conn), adminv1.NewDefinitionServiceClient(conn)
		read := orPanic(parameters.GetParameter(ctx, &adminv1.GetParameterRequest{Vhost: "/", Component: "shovel", Name: "s"}))
		export := orPanic(definitions.ExportDefinitions(ctx, &adminv1.ExportDefinitionsRequest{})).GetDefinitions()
		shown := map[string]any{"get": read, "export": string(export), "list": orPanic(parameters.ListParameters(ctx, &adminv1.ListParametersRequest{}))}
		for _, path := range []string{"parameters", "parameters/shovel/%2f/s", "global-parameters", "shovels", "shovels/vhost/%2f/s", "definitions", "definitions/%2f"} {
			answer := c.askAPI("GET", path, "")
			c.failsWith(answer, "200 OK")
			shown[path] = answer
		}
		orPanic(parameters.PutParameter(ctx, &adminv1.PutParameterRequest{Parameter: read.GetParameter()}))
		stored("the listed value is written back")
		orPanic(definitions.ApplyDefinitions(ctx, &adminv1.ApplyDefinitionsRequest{Definitions: export, Prune: true}))
		stored("the export is applied")
		shown["log"] = c.Log()
		for where, text := range shown {
			if strings.Contains(fmt.Sprint(text), password) {
				t.Errorf("%s shows the password", where)
			}
		}
		orPanic(backup.Create(ctx, c.Nodes[0].Admin(), dir, backup.CreateOptions{}))
		c = &three{testcluster.Start(t, 1), t}
		orPanic(orPanic(backup.Open(dir)).Restore(ctx, c.Nodes[0].Admin(), backup.RestoreOptions{Warn: func(string) {}}))
		stored("a restore")
	})
}
