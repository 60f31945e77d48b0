package cluster

import (
	"cmp"
	"context"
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
	// unusable allows a Hash that no password can match; see Tolerated.
	unusable bool
}

// saltLen is the length of the salt in RabbitMQ's hashes in bytes.
const saltLen = 4

// argonForm is what an argon2id hash looks like. Its cost is checked at each login.
var argonForm = regexp.MustCompile(`^\$argon2id\$v=19\$m=[0-9]{1,6},t=[0-9]{1,2},p=[0-9]\$[A-Za-z0-9+/]{1,86}\$[A-Za-z0-9+/]{22,86}$`)

// check reports whether s can be stored.
func (s *Secret) check() error {
	if s.unusable {
		return nil
	}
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

// maxUnusableHash bounds the bytes of a malformed hash that is stored.
const maxUnusableHash = 1 << 10

var algorithmForm = regexp.MustCompile(`^\w{0,255}$`)

// Tolerated returns the secret to store in place of s, and why no password can match it, or nil.
// RabbitMQ takes any hash: one of MD5 works there, and a malformed one reads back.
func (s Secret) Tolerated() (_ Secret, why error) {
	s.Imported = true
	if s.Password != "" {
		return s, nil
	}
	why = s.check()
	s.unusable = why != nil
	// A login parses argon2id less strictly than check does, so such a hash might match.
	keeps := s.Algorithm != meta.HashArgon2id && algorithmForm.MatchString(s.Algorithm) && len(s.Hash) <= maxUnusableHash
	if s.unusable && !keeps {
		return Secret{Algorithm: meta.AlgorithmOf(nil)}, why
	}
	return s, why
}

// tolerate applies Secret.Tolerated for RabbitMQ's tools, and for a backup of what they have stored.
func (ad *Admin) tolerate(ctx context.Context, user string, s Secret) Secret {
	if !ad.ToolsLikeRabbitMQ() && !Restores(ctx) {
		return s
	}
	s, why := s.Tolerated()
	if why != nil {
		ad.broker.log.Warn("the user cannot log in with a password", "user", user, "error", why)
	}
	if why != nil && !upgrade.RabbitTools.In(ad.broker.State()) { // the previous release could not restore it
		return Secret{Algorithm: meta.AlgorithmOf(nil)}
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
