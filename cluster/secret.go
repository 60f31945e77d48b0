package cluster

import (
	"cmp"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"regexp"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// Secret is a user's password or password hash. The zero Secret disables password login.
type Secret struct {
	// Password is hashed before it is stored. Empty for none.
	Password string
	// Hash, if set, is stored unchanged. For RabbitMQ's algorithms it is 4 bytes of salt followed
	// by the digest of salt and password, not base64-encoded.
	Hash []byte
	// Algorithm is one of package meta's Hash constants. The default is Admin.PasswordHash for a
	// Password, and meta.AlgorithmOf a Hash.
	Algorithm string
	// Imported allows meta.HashMD5, which is too weak for new users.
	Imported bool
}

// saltLen is the length of the salt in RabbitMQ's hashes in bytes.
const saltLen = 4

// argonForm is what an argon2id hash looks like. Its cost is checked at each login.
var argonForm = regexp.MustCompile(`^\$argon2id\$v=19\$m=[0-9]{1,6},t=[0-9]{1,2},p=[0-9]\$[A-Za-z0-9+/]{1,86}\$[A-Za-z0-9+/]{22,86}$`)

// check reports whether s can be stored.
func (s *Secret) check() error {
	if len(s.Password) > meta.MaxPasswordLen {
		return &ArgumentError{Entity: "user", Field: "password", Want: fmt.Sprintf("at most %d bytes", meta.MaxPasswordLen)}
	}
	if s.Password != "" {
		if len(s.Hash) > 0 {
			return errAlternatives
		}
		if s.Algorithm == "" {
			return nil
		}
		return checkHash(nil, s.Algorithm)
	}
	if s.Imported && s.Algorithm == meta.HashMD5 {
		if n := len(s.Hash); n > 0 && n != saltLen+md5.Size {
			return &ArgumentError{Entity: "user", Field: "password_hash", Want: fmt.Sprintf("%d bytes of salt and %d of MD5", saltLen, md5.Size)}
		}
		return nil
	}
	return checkHash(s.Hash, cmp.Or(s.Algorithm, meta.AlgorithmOf(s.Hash)))
}

// UnusableHash says why no password can match the hash in s, or returns nil.
func (s *Secret) UnusableHash() error {
	if s.Password != "" {
		return nil
	}
	return s.check()
}

// tolerate returns the secret to store in place of s. RabbitMQ takes any hash: one of MD5 works there,
// and a malformed one matches no password.
func (ad *Admin) tolerate(user string, s Secret) Secret {
	if !ad.ToolsLikeRabbitMQ() {
		return s
	}
	s.Imported = true
	if why := s.UnusableHash(); why != nil {
		ad.broker.log.Warn("the user cannot log in with a password", "user", user, "error", why)
		return Secret{}
	}
	return s
}

// PasswordHash returns the algorithm that the settings choose for new passwords, or "" if they
// leave the choice to the API.
func (ad *Admin) PasswordHash() string {
	if !ad.broker.Adopted(upgrade.PasswordHashes) {
		return ""
	}
	return ad.broker.opts.Meta.PasswordHash
}

// stored returns the hash to store for s. usual is the algorithm for a password that names none. It
// may take tens of milliseconds.
func (s *Secret) stored(usual string) (hash []byte, algorithm string, err error) {
	if err := s.check(); err != nil {
		return nil, "", err
	}
	if s.Password != "" {
		return meta.HashPasswordAs(s.Password, cmp.Or(s.Algorithm, usual))
	}
	return s.Hash, cmp.Or(s.Algorithm, meta.AlgorithmOf(s.Hash)), nil
}

func checkHash(hash []byte, algorithm string) error {
	want := ""
	switch algorithm {
	case meta.HashSHA256:
		if len(hash) != saltLen+sha256.Size {
			want = fmt.Sprintf("%d bytes of salt and %d of SHA-256", saltLen, sha256.Size)
		}
	case meta.HashSHA512:
		if len(hash) != saltLen+sha512.Size {
			want = fmt.Sprintf("%d bytes of salt and %d of SHA-512", saltLen, sha512.Size)
		}
	case meta.HashArgon2id:
		if !argonForm.Match(hash) {
			want = "$argon2id$v=19$m=...,t=...,p=...$salt$hash"
		}
	default:
		return argumentError("user", "hashing_algorithm", algorithm,
			meta.HashSHA256+", "+meta.HashSHA512+" or "+meta.HashArgon2id)
	}
	if want != "" && len(hash) > 0 {
		return &ArgumentError{Entity: "user", Field: "password_hash", Want: want}
	}
	return nil
}
