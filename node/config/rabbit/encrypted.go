package rabbit

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash"
	"regexp"
	"strconv"
	"strings"
)

const decoderKey = "config_entry_decoder"

// decoder reads the values that RabbitMQ's rabbitmqctl has encrypted. An empty field has RabbitMQ's
// default.
type decoder struct{ passphrase, cipher, hash, iterations string }

var (
	keyLengths = map[string]int{"": 16, "aes_128_cbc": 16, "aes_192_cbc": 24, "aes_256_cbc": 32}
	keyHashes  = map[string]func() hash.Hash{"": sha256.New, "sha": sha1.New, "sha224": sha256.New224,
		"sha256": sha256.New, "sha384": sha512.New384, "sha512": sha512.New}

	errUndecodable = errors.New("it is no text that was encrypted with the passphrase, cipher, hash and iterations of " + decoderKey)
)

// decrypt decodes base64 of a salt, an initialization vector and an encrypted Erlang term.
func (d *decoder) decrypt(value string) (string, error) {
	const saltLen = 16
	iterations, err := strconv.Atoi(cmp.Or(d.iterations, "1"))
	switch {
	case d.passphrase == "":
		return "", errors.New(decoderKey + ` needs {passphrase, <<"TEXT">>} or {passphrase, {file, "PATH"}}`)
	case err != nil || keyLengths[d.cipher] == 0 || keyHashes[d.hash] == nil:
		return "", errors.New(decoderKey + " needs AES in CBC mode, SHA-1 or SHA-2, and a number of iterations")
	}
	raw, err := base64.StdEncoding.DecodeString(value)
	if err != nil || len(raw) <= saltLen+aes.BlockSize || len(raw)%aes.BlockSize != 0 {
		return "", errUndecodable
	}
	salt, vector, data := raw[:saltLen], raw[saltLen:saltLen+aes.BlockSize], raw[saltLen+aes.BlockSize:]
	key, err := pbkdf2.Key(keyHashes[d.hash], d.passphrase, salt, iterations, keyLengths[d.cipher])
	if err != nil {
		return "", err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return "", err
	}
	cipher.NewCBCDecrypter(block, vector).CryptBlocks(data, data)
	padding := min(int(data[len(data)-1]), len(data))
	return externalText(data[:len(data)-padding])
}

// externalText reads a string or a binary in Erlang's external term format.
func externalText(b []byte) (string, error) {
	const version, stringTag, binaryTag = 131, 107, 109
	asString := binary.BigEndian.AppendUint16([]byte{version, stringTag}, uint16(len(b)-4))
	asBinary := binary.BigEndian.AppendUint32([]byte{version, binaryTag}, uint32(len(b)-6))
	for _, head := range [][]byte{asString, asBinary} {
		if text, ok := bytes.CutPrefix(b, head); ok {
			return string(text), nil
		}
	}
	return "", errUndecodable
}

// option returns the value of a key in a list of pairs, or the zero term.
func (x term) option(key string) term {
	for name, value := range x.options {
		if name == key {
			return value
		}
	}
	return term{}
}

// readDecoder sets t.decoder if a file of Erlang terms has one.
func (t *translator) readDecoder(file term) {
	x := file.option("rabbit").option(decoderKey)
	if len(x.items) == 0 {
		return
	}
	t.decoder = &decoder{cipher: x.option("cipher").text, hash: x.option("hash").text, iterations: x.option("iterations").text}
	passphrase := x.option("passphrase")
	if kind, path, _ := passphrase.pair(); kind == "file" {
		t.decoder.passphrase, _, _ = strings.Cut(t.text(path.text), "\n")
	} else if passphrase.quoted { // not the atom prompt
		t.decoder.passphrase = passphrase.text
	}
}

// decryptTerms replaces each {encrypted, Value} in x. key is the nearest one, for errors.
func (t *translator) decryptTerms(from *entry, key string, x *term) {
	name, value, isPair := x.pair()
	if name == "encrypted" && value.quoted && t.decoder != nil {
		*x = term{text: t.decrypt(from.with(key, ""), value.text), quoted: true}
		return
	}
	if isPair && !x.items[0].quoted {
		key = name
	}
	for i := range x.items {
		t.decryptTerms(from, key, &x.items[i])
	}
}

var secretKey = regexp.MustCompile(`(_pass|\.password|_secret)$`)

// decryptEntries replaces the values "encrypted:..." of rabbitmq.conf, once all files are read.
func (t *translator) decryptEntries() {
	if t.decoder == nil {
		return
	}
	t.takeBelow(decoderKey)
	for _, e := range sorted(t.entries) {
		if value, ok := strings.CutPrefix(e.value, "encrypted:"); ok && !e.erlang && secretKey.MatchString(e.key) {
			e.value = t.decrypt(e, value)
		}
	}
}

func (t *translator) decrypt(e *entry, value string) string {
	text, err := t.decoder.decrypt(value)
	if err != nil {
		t.fail(e, "cannot be decrypted: %v", err)
	}
	return text
}
