package api

import (
	"cmp"
	"encoding/base64"
	"iter"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func whoami(c *call) (any, error) {
	return obj("name", c.user.Name, "tags", c.user.Tags, "is_internal_user", !c.user.External()), nil
}

func (c *call) answerUsers(users iter.Seq[*meta.User]) (any, error) {
	return answerList(c, list[*meta.User]{
		all:  collected(users),
		name: func(u *meta.User) string { return u.Name },
		show: c.showUser,
	})
}

func listUsers(c *call) (any, error) { return c.answerUsers(c.state().Users()) }

func listUsersWithoutPermissions(c *call) (any, error) {
	permitted := make(map[string]bool)
	for p := range c.state().Permissions() {
		permitted[p.User] = true
	}
	return c.answerUsers(where(c.state().Users(), func(u *meta.User) bool { return !permitted[u.Name] }))
}

func (c *call) showUser(u *meta.User, only *columns) *object {
	o := newObject(only, 5)
	o.add("hashing_algorithm", u.HashAlgorithm)
	o.add("limits", showLimits(c.api.Broker.UserLimits(u.Name)))
	o.add("name", u.Name)
	o.add("password_hash", base64.StdEncoding.EncodeToString(u.PasswordHash))
	o.add("tags", u.Tags)
	o.addOwner(u.ManagedBy)
	return o
}

func getUser(c *call) (any, error) {
	u := c.state().User(c.params["user"])
	if u == nil {
		return nil, errNotFound
	}
	return c.showUser(u, nil), nil
}

// putUser replaces a user completely. Without password and password_hash, the user can no longer
// log in with a password.
func putUser(c *call) (any, error) {
	if err := c.checkUnprotected(c.params["user"]); err != nil {
		return nil, err
	}
	f := c.fields()
	r := &adminv1.PutUserRequest{Name: c.params["user"]}
	if !f.has("tags") {
		f.refuse("tags_not_present")
	}
	r.Tags = f.tags("tags")
	r.Secret = c.readSecret(f)
	if f.err != nil {
		return nil, f.err
	}
	answer, err := adminv1.NewUserServiceClient(c.admin).PutUser(c.ctx(), r)
	return created(answer.GetCreated()), err
}

func (c *call) readSecret(f *fields) *adminv1.Secret {
	algorithm := f.text("hashing_algorithm")
	switch {
	case f.has("password") && f.has("password_hash"):
		f.refuse("both_password_and_password_hash_are_provided")
	case f.has("password"):
		if password := f.string("password"); password != "" {
			algorithm = cmp.Or(algorithm, c.api.Broker.Admin().PasswordHash(), meta.HashSHA256) // RabbitMQ can import the last
			return &adminv1.Secret{HashAlgorithm: algorithm, Secret: &adminv1.Secret_Password{Password: password}}
		}
	case f.has("password_hash"):
		hash, ok := f.values["password_hash"].(string)
		if _, err := base64.StdEncoding.DecodeString(hash); !ok || err != nil {
			f.refuse("password_hash: want base64")
		} else if hash != "" {
			return &adminv1.Secret{HashAlgorithm: algorithm, Secret: &adminv1.Secret_PasswordHash{PasswordHash: hash}}
		}
	}
	return nil
}

func deleteUser(c *call) (any, error) {
	if err := c.checkUnprotected(c.params["user"]); err != nil {
		return nil, err
	}
	_, err := adminv1.NewUserServiceClient(c.admin).DeleteUser(c.ctx(), &adminv1.DeleteUserRequest{Name: c.params["user"]})
	return nil, err
}

// deleteUsers skips users that are missing or protected, and stops at the first that it cannot delete.
func deleteUsers(c *call) (any, error) {
	f := c.fields("users")
	if f.err != nil {
		return nil, f.err
	}
	names, ok := f.values["users"].([]any)
	if !ok {
		return nil, bad("users: want a list of names")
	}
	for _, n := range names {
		name, ok := n.(string)
		if !ok {
			return nil, bad("there is no user %s", appendJSON(nil, n))
		}
		if c.state().User(name) == nil || c.checkUnprotected(name) != nil {
			continue
		}
		if _, err := adminv1.NewUserServiceClient(c.admin).DeleteUser(c.ctx(), &adminv1.DeleteUserRequest{Name: name}); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// existingUser fails if the path names a user that does not exist.
func (c *call) existingUser() error {
	if name, named := c.params["user"]; named && c.state().User(name) == nil {
		return errNotFound
	}
	return nil
}

// hashPassword returns one of RabbitMQ's hashes, because the answer cannot name its algorithm.
func hashPassword(c *call) (any, error) {
	algorithm := meta.HashSHA256
	if c.api.Broker.Admin().PasswordHash() == meta.HashSHA512 {
		algorithm = meta.HashSHA512
	}
	hash, _, err := meta.HashPasswordAs(c.params["password"], algorithm)
	if err != nil {
		return nil, err
	}
	return obj("ok", base64.StdEncoding.EncodeToString(hash)), nil
}

func (c *call) checkUnprotected(name string) error {
	if u := c.state().User(name); u != nil && slices.Contains(u.Tags, "protected") && c.api.Broker.Adopted(upgrade.ProtectedUsers) {
		return bad("user '%s' has the tag protected: use brokerctl or rabbitmqctl", name)
	}
	return nil
}
