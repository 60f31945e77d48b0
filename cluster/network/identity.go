package network

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Identity is a node's description of itself in a handshake, where Node is never empty.
type Identity struct {
	Node     string // id of the node, made with its data directory; at most 64 bytes
	Name     string // display name; at most 255 bytes
	Cluster  string // id of its cluster, "" while in none; at most 64 bytes
	Address  string // host:port at which its cluster listener is reached; at most 255 bytes
	Release  string // of the software; at most 64 bytes
	Protocol uint32 // highest supported protocol version; two nodes use the lower of theirs
}

// The range of inter-node protocol versions that this release supports. An incompatible change
// raises maxProtocol. The handshake itself changes only by appending fields to its messages.
const (
	minProtocol = 3
	maxProtocol = 3
)

// Protocol is the newest protocol between nodes that this release speaks.
const Protocol uint32 = maxProtocol

// Bounds of an identity, in bytes.
const (
	maxID      = 64
	maxName    = 255
	maxAddress = 255
	maxRelease = 64
)

// check verifies that all fields are printable UTF-8 and within their limits.
func (id Identity) check() error {
	if id.Node == "" {
		return fmt.Errorf("the node id is empty")
	}
	return cmp.Or(
		checkText("node id", id.Node, maxID),
		checkText("node name", id.Name, maxName),
		checkText("cluster id", id.Cluster, maxID),
		checkText("address", id.Address, maxAddress),
		checkText("release", id.Release, maxRelease),
	)
}

func checkText(name, value string, limit int) error {
	if len(value) > limit {
		return fmt.Errorf("the %s has %d bytes, more than %d", name, len(value), limit)
	}
	if !utf8.ValidString(value) {
		return fmt.Errorf("the %s %q is not UTF-8", name, value)
	}
	if strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return fmt.Errorf("the %s %q has characters that cannot be printed", name, value)
	}
	return nil
}

// label names a node in texts: by name and id, as far as they are known.
func (id Identity) label() string {
	if id.Name == "" || id.Name == id.Node {
		return id.Node
	}
	return fmt.Sprintf("%s (%s)", id.Name, id.Node)
}
