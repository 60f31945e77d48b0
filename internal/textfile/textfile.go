// Package textfile decodes text files that people edit, which may start with a byte order mark or
// be in UTF-16. It does not interpret the text.
package textfile

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"os"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// byteOrderMark may stand at the start of a file. Editors do not show it.
var byteOrderMark = []byte("\xef\xbb\xbf")

// Read returns the content of a file as [UTF8] does.
func Read(name string) ([]byte, error) {
	data, err := os.ReadFile(name)
	return UTF8(data), err
}

// ReadPEM returns the content of a file as [PEM] does.
func ReadPEM(name string) ([]byte, error) {
	data, err := os.ReadFile(name)
	return PEM(data), err
}

// PEM prepares data for encoding/pem, which silently skips a block that does not begin a line.
// Bundles are joined from files that each have their own encoding, and may lack the last newline.
// Blocks are ASCII, so dropping the zero bytes decodes UTF-16.
func PEM(data []byte) []byte {
	text := strings.NewReplacer("\x00", "", string(byteOrderMark), "", "\xff\xfe", "", "\xfe\xff", "").Replace(string(data))
	return []byte(strings.ReplaceAll(text, "----------BEGIN ", "-----\n-----BEGIN "))
}

// KeyPair is [tls.LoadX509KeyPair] for files as people save them.
func KeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// UTF8 returns the content of a file as UTF-8 without a byte order mark. PowerShell saves what it
// redirects as UTF-16, and so do some editors, with a byte order mark or without one. What is read
// here begins with ASCII, so a zero byte beside the first one tells.
func UTF8(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(data) < 2:
		return data
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}), data[0] != 0 && data[1] == 0:
		order = binary.LittleEndian
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}), data[0] == 0 && data[1] != 0:
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(data, byteOrderMark)
	}
	text := make([]byte, 0, len(data)/2+utf8.UTFMax)
	for i := 0; i+1 < len(data); i += 2 {
		r := rune(order.Uint16(data[i:]))
		if utf16.IsSurrogate(r) && i+3 < len(data) {
			if both := utf16.DecodeRune(r, rune(order.Uint16(data[i+2:]))); both != utf8.RuneError {
				r = both
				i += 2
			}
		}
		text = utf8.AppendRune(text, r)
	}
	return bytes.TrimPrefix(text, byteOrderMark)
}
