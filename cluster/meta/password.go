package meta

import (
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"hash"
	"slices"
	"strings"

	"golang.org/x/crypto/argon2"

	"github.com/brokerd/brokerd/internal/handshake"
)

// Cost of a new password hash: the first of the settings that OWASP recommends for argon2id with
// one lane and 19 MiB; some 20 ms of one core. The parameters stand in the hash, so they can be
// raised later without touching stored ones.
const (
	argonPasses  = 2
	argonLanes   = 1
	argonSaltLen = 16
	argonKeyLen  = 32
)

// argonMemory is the memory cost of a new password hash in KiB. Only UseCheapHashes changes it.
var argonMemory uint32 = usualArgonMemory

const usualArgonMemory = 19 << 10

// UseCheapHashes makes new password hashes fast and weak. It is for TestMain in packages whose
// tests start many nodes and do not depend on what a login costs.
func UseCheapHashes() { argonMemory = 8 }

// Limits on the parameters of a hash that comes from elsewhere (an import), so that a login cannot
// be made to cost more.
const (
	maxArgonMemory = 256 << 10 // KiB
	maxArgonPasses = 16
	maxArgonLanes  = 8
)

// MaxPasswordLen is the greatest length of a password in bytes; longer ones never match.
const MaxPasswordLen = 4096

func argon(password string, salt []byte, passes, memory uint32, lanes uint8, keyLen uint32) []byte {
	defer argonSlots.take(int64(memory)<<10, int(lanes))()
	defer handshake.MakeWay()()
	return argon2.IDKey([]byte(password), salt, passes, memory, lanes, keyLen)
}

// HashPassword returns an argon2id hash of a password with a random salt, in the PHC string form
// $argon2id$v=19$m=...,t=...,p=...$salt$hash, and the name of the algorithm for User.HashAlgorithm.
func HashPassword(password string) (hash []byte, algorithm string, err error) {
	if len(password) > MaxPasswordLen {
		return nil, "", fmt.Errorf("%w: password longer than %d bytes", ErrInvalidArgument, MaxPasswordLen)
	}
	salt := make([]byte, argonSaltLen)
	rand.Read(salt) // never fails
	sum := argon(password, salt, argonPasses, argonMemory, argonLanes, argonKeyLen)
	b64 := base64.RawStdEncoding
	return fmt.Appendf(nil, "$argon2id$v=%d$m=%d,t=%d,p=%d$%s$%s", argon2.Version, argonMemory, argonPasses, argonLanes,
		b64.EncodeToString(salt), b64.EncodeToString(sum)), HashArgon2id, nil
}

// HashPasswordAs is like HashPassword, but also supports RabbitMQ's HashSHA256 and HashSHA512.
// These are fast to compute, so they protect weak passwords less. Any other algorithm means
// HashArgon2id.
func HashPasswordAs(password, algorithm string) (hash []byte, _ string, err error) {
	if algorithm != HashSHA256 && algorithm != HashSHA512 || len(password) > MaxPasswordLen {
		return HashPassword(password)
	}
	salt := make([]byte, rabbitSaltLen)
	rand.Read(salt) // never fails
	return rabbitHash(algorithm, salt, password), algorithm, nil
}

// rabbitSaltLen is the length in bytes of the salt in front of RabbitMQ's hashes.
const rabbitSaltLen = 4

var rabbitDigests = map[string]func() hash.Hash{"": sha256.New, HashSHA256: sha256.New, HashSHA512: sha512.New, HashMD5: md5.New}

// rabbitHash returns RabbitMQ's form of a hash: the salt, then the digest of salt and password.
func rabbitHash(algorithm string, salt []byte, password string) []byte {
	h := rabbitDigests[algorithm]()
	h.Write(salt)
	h.Write([]byte(password))
	return h.Sum(slices.Clone(salt))
}

// HasSlowHash reports whether VerifyPassword takes tens of milliseconds for u, which may be nil.
func (u *User) HasSlowHash() bool {
	return u != nil && u.HashAlgorithm == HashArgon2id && len(u.PasswordHash) > 0
}

// VerifyPassword reports whether password matches the hash of u. An empty HashAlgorithm means
// HashSHA256, as in RabbitMQ definitions. Nothing matches if u is nil or has no hash, which takes as
// long as a fast hash. Package auth hides from clients that a slow one takes longer.
func VerifyPassword(u *User, password string) bool {
	switch {
	case len(password) > MaxPasswordLen:
		return false
	case u.HasSlowHash():
		ok, wellFormed := verifyArgon(u.PasswordHash, password)
		if !wellFormed {
			VerifyDummy(password)
		}
		return ok
	case u == nil || len(u.PasswordHash) < rabbitSaltLen || rabbitDigests[u.HashAlgorithm] == nil:
		rabbitHash(HashSHA256, make([]byte, rabbitSaltLen), password)
		return false
	}
	got := rabbitHash(u.HashAlgorithm, u.PasswordHash[:rabbitSaltLen], password)
	return subtle.ConstantTimeCompare(got, u.PasswordHash) == 1
}

// AlgorithmOf returns the algorithm of one of RabbitMQ's hashes that comes without its name.
func AlgorithmOf(hash []byte) string {
	if len(hash) == rabbitSaltLen+sha512.Size {
		return HashSHA512
	}
	return HashSHA256
}

// VerifyDummy takes as long as a slow hash.
func VerifyDummy(password string) {
	password = password[:min(len(password), MaxPasswordLen)]
	argon(password, make([]byte, argonSaltLen), argonPasses, argonMemory, argonLanes, argonKeyLen)
}

func verifyArgon(hash []byte, password string) (ok, wellFormed bool) {
	// "", "argon2id", "v=19", "m=..,t=..,p=..", salt, sum
	parts := strings.Split(string(hash), "$")
	if len(parts) != 6 || parts[0] != "" || parts[1] != "argon2id" {
		return false, false
	}
	var version int
	var memory, passes uint32
	var lanes uint8
	if _, err := fmt.Sscanf(parts[2], "v=%d", &version); err != nil || version != argon2.Version {
		return false, false
	}
	if _, err := fmt.Sscanf(parts[3], "m=%d,t=%d,p=%d", &memory, &passes, &lanes); err != nil {
		return false, false
	}
	if passes == 0 || lanes == 0 || memory > maxArgonMemory || passes > maxArgonPasses || lanes > maxArgonLanes {
		return false, false
	}
	salt, err := base64.RawStdEncoding.DecodeString(parts[4])
	if err != nil {
		return false, false
	}
	want, err := base64.RawStdEncoding.DecodeString(parts[5])
	if err != nil || len(want) < 16 || len(want) > 64 {
		return false, false
	}
	got := argon(password, salt, passes, memory, lanes, uint32(len(want)))
	return subtle.ConstantTimeCompare(got, want) == 1, true
}
