package network

import (
	"cmp"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
)

// handshake is one side of a handshake.
type handshake struct {
	id       Identity
	versions versions
	secret   secret
	others   []secret        // also accepted from a dialer; a match replaces secret
	binding  []byte          // identifies the TLS session; nil without TLS
	run      [runSize]byte   // of this process
	standing standing        // likewise
	screen   *duplicateCheck // may be nil
	wantName string          // dialer: the name of the wanted node; see invitation.go
	theirs   *hello          // nil until it has arrived
}

// secret is a cluster.secret.
type secret struct {
	given bool
	key   []byte // derived from the secret, which may be empty
}

// deriveSecrets returns the secrets that o names, at least one.
func deriveSecrets(o Options) (list []secret, err error) {
	for i, s := range [][]byte{o.Secret, o.FormerSecret} {
		if i > 0 && s == nil {
			break
		}
		key, err := deriveKey(s)
		if err != nil {
			return nil, err
		}
		list = append(list, secret{len(s) > 0, key})
	}
	return list, nil
}

// deriveKey derives the HMAC key, so that the shared secret is never used directly.
func deriveKey(secret []byte) ([]byte, error) {
	return hkdf.Key(sha256.New, secret, nil, "brokerd cluster handshake 1", sha256.Size)
}

// transcript is the hash of both hello messages and the TLS session binding.
type transcript [sha256.Size]byte

// newTranscript needs no separators: the messages include their lengths, and the binding has a
// fixed size.
func newTranscript(dialer, listener, binding []byte) transcript {
	h := sha256.New()
	h.Write(dialer)
	h.Write(listener)
	h.Write(binding)
	return transcript(h.Sum(nil))
}

// Each proof includes a role, so that it cannot be reflected to its sender.
const (
	roleDialer   = "brokerd dialer proof"
	roleListener = "brokerd listener verdict"
	roleFinal    = "brokerd dialer final"
)

// proof authenticates code c for this role and transcript.
func (p *handshake) proof(role string, c code, t transcript) []byte {
	return p.secret.proof(role, c, t)
}

func (s secret) proof(role string, c code, t transcript) []byte {
	m := hmac.New(sha256.New, s.key)
	m.Write([]byte(role))
	m.Write([]byte{0, byte(c)})
	m.Write(t[:])
	return m.Sum(nil)
}

// hello returns the hello of this side with a fresh nonce.
func (p *handshake) hello(k kind, want string) (*hello, []byte) {
	h := &hello{versions: p.versions, kind: k, secret: p.secret.given, id: p.id, want: want, run: p.run, standing: p.standing}
	_, _ = rand.Read(h.nonce[:]) // never fails
	return h, message(typeHello, h.encode())
}

// dial performs the dialer's side. It requests a connection of kind k to node want ("" for any),
// and returns the peer's identity. The identity is also valid and authenticated with
// ErrForeignCluster, ErrWrongNode, ErrSelf, ErrCopy, ErrNotReady and ErrBusy.
func (p *handshake) dial(rw io.ReadWriter, k kind, want string) (Identity, error) {
	mine, sent := p.hello(k, want)
	if _, err := rw.Write(sent); err != nil {
		return Identity{}, err
	}
	theirs, received, err := p.readHello(rw)
	if err != nil {
		return Identity{}, err
	}
	t := newTranscript(sent, received, p.binding)
	if _, err := rw.Write(message(typeProof, p.proof(roleDialer, codeOK, t))); err != nil {
		return Identity{}, err
	}
	verdict, err := p.verify(rw, typeVerdict, roleListener, t, theirs)
	if err != nil {
		return Identity{}, err
	}
	own := p.screen.judge(theirs, checkIdentities(p.id, theirs.id, want))
	p.screen.heed(theirs, own, verdict)
	if own == codeWrongNode && p.stranger(theirs.id) {
		return theirs.id, p.explain(own, theirs, mine.want, k)
	}
	if _, err := rw.Write(message(typeFinal, p.statement(roleFinal, own, t))); err != nil {
		return Identity{}, err
	}
	own = cmp.Or(own, verdict)
	return theirs.id, p.explain(own, theirs, mine.want, k)
}

// accept performs the listener's side, and returns the dialer's identity and the requested kind.
// admit returns codeOK, codeNotReady or codeBusy for that kind. As with dial, the identity is also
// valid with some errors.
func (p *handshake) accept(rw io.ReadWriter, admit func(kind) code) (Identity, kind, error) {
	theirs, received, err := p.readHello(rw)
	if err != nil {
		return Identity{}, 0, err
	}
	_, sent := p.hello(theirs.kind, "")
	if _, err := rw.Write(sent); err != nil {
		return Identity{}, 0, err
	}
	t := newTranscript(received, sent, p.binding)
	if _, err := p.verify(rw, typeProof, roleDialer, t, theirs); err != nil {
		return Identity{}, 0, err
	}
	own := p.screen.judge(theirs, checkIdentities(theirs.id, p.id, theirs.want))
	if own == codeOK {
		own = admit(theirs.kind)
	}
	if _, err := rw.Write(message(typeVerdict, p.statement(roleListener, own, t))); err != nil {
		return Identity{}, 0, err
	}
	final, err := p.verify(rw, typeFinal, roleFinal, t, theirs)
	if err != nil {
		return Identity{}, 0, err
	}
	p.screen.heed(theirs, own, final)
	own = cmp.Or(own, final)
	switch own {
	case codeNotReady:
		return theirs.id, theirs.kind, fmt.Errorf("%w: node %s asked for a stream of %s", ErrNotReady, theirs.id.label(), theirs.kind)
	case codeBusy:
		return theirs.id, theirs.kind, fmt.Errorf("%w: node %s asked for one more", ErrBusy, theirs.id.label())
	}
	return theirs.id, theirs.kind, p.explain(own, theirs, theirs.want, theirs.kind)
}

// checkIdentities decides whether two nodes may connect. Both sides compute the same result.
func checkIdentities(dialer, listener Identity, want string) code {
	switch {
	case dialer.Node == listener.Node:
		return codeSelf
	case dialer.Cluster != "" && listener.Cluster != "" && dialer.Cluster != listener.Cluster:
		return codeForeignCluster
	case want != "" && want != listener.Node:
		return codeWrongNode
	}
	return codeOK
}

// readHello reads the hello of the other side and finds out whether there is a common protocol.
func (p *handshake) readHello(rw io.ReadWriter) (*hello, []byte, error) {
	payload, err := p.expect(rw, typeHello, nil)
	if err != nil {
		return nil, nil, err
	}
	v, err := decodeVersions(payload)
	if err != nil {
		return nil, nil, err
	}
	if !v.overlaps(p.versions) {
		_, err := rw.Write(refusal(codeVersion, p.versions))
		return nil, nil, errors.Join(p.incompatible(v), err)
	}
	h, err := decodeHello(payload)
	if err != nil {
		return nil, nil, err
	}
	p.theirs = h
	return h, message(typeHello, payload), nil
}

// statement is a code with its proof.
func (p *handshake) statement(role string, c code, t transcript) []byte {
	return append([]byte{byte(c)}, p.proof(role, c, t)...)
}

// verify reads a message that ends with a proof, and returns its code. It reports a wrong proof to
// the peer, which reveals nothing that the peer did not send.
func (p *handshake) verify(rw io.ReadWriter, typ byte, role string, t transcript, theirs *hello) (code, error) {
	payload, err := p.expect(rw, typ, theirs)
	if err != nil {
		return 0, err
	}
	c := codeOK
	if typ != typeProof && len(payload) > 0 {
		c, payload = code(payload[0]), payload[1:]
	}
	if hmac.Equal(payload, p.proof(role, c, t)) {
		return c, nil
	}
	if typ == typeProof {
		for _, other := range p.others {
			if hmac.Equal(payload, other.proof(role, c, t)) {
				p.secret = other
				return c, nil
			}
		}
	}
	_, err = rw.Write(refusal(codeSecret, p.versions))
	return 0, errors.Join(p.explain(codeSecret, theirs, "", 0), err)
}

// expect reads a message of type typ, and converts a refusal to its error. theirs is nil until the
// peer's hello has arrived.
func (p *handshake) expect(r io.Reader, typ byte, theirs *hello) ([]byte, error) {
	got, payload, err := readMessage(r)
	if err != nil {
		return nil, err
	}
	if got == typ {
		return payload, nil
	}
	if got != typeRefusal {
		return nil, fmt.Errorf("%w: a message of type %d instead of %d", ErrHandshake, got, typ)
	}
	c, v, err := decodeRefusal(payload)
	if err != nil {
		return nil, err
	}
	switch c {
	case codeVersion:
		return nil, p.incompatible(v)
	case codeTLSRequired:
		return nil, fmt.Errorf("%w: the other node requires TLS: set cluster.tls here, too", ErrTLS)
	case codeTLSMissing:
		return nil, fmt.Errorf("%w: the other node has no cluster.tls: set it there, too", ErrTLS)
	case codeSecret:
		if theirs == nil {
			theirs = &hello{secret: p.secret.given}
		}
		return nil, p.explain(codeSecret, theirs, "", 0)
	}
	return nil, fmt.Errorf("%w: the other side refused without a known reason (%d)", ErrHandshake, c)
}

func (p *handshake) incompatible(v versions) error {
	return fmt.Errorf("%w: this node speaks protocol %s, the other one %s: upgrade the older one", ErrVersion, p.versions, v)
}

// explain turns a code into the error that the user reads. nil for codeOK.
func (p *handshake) explain(c code, theirs *hello, want string, k kind) error {
	switch c {
	case codeOK:
		return nil
	case codeSecret:
		switch {
		case p.secret.given && !theirs.secret:
			return fmt.Errorf("%w: the other node has no cluster.secret, this one has", ErrWrongSecret)
		case !p.secret.given && theirs.secret:
			return fmt.Errorf("%w: the other node has a cluster.secret, this one has none", ErrWrongSecret)
		}
		return fmt.Errorf("%w: cluster.secret differs between the two nodes (or somebody changes what they send)", ErrWrongSecret)
	case codeForeignCluster:
		return fmt.Errorf("%w: node %s is in cluster %q, this one in %q", ErrForeignCluster, theirs.id.label(), theirs.id.Cluster, p.id.Cluster)
	case codeWrongNode:
		if theirs.want != "" { // only a dialer sets want
			return fmt.Errorf("%w: %s looked for node %s here, this is %s", ErrWrongNode, theirs.id.label(), theirs.want, p.id.label())
		}
		return fmt.Errorf("%w: looked for node %s, found %s", ErrWrongNode, want, theirs.id.label())
	case codeSelf:
		if theirs.run == p.run {
			return fmt.Errorf("%w: node %s", ErrSelf, p.id.label())
		}
		return fmt.Errorf("%w: another process has the node id %s of this one: stop one of them, and remove its copy of the data directory",
			ErrCopy, p.id.label())
	case codeSecond, codeContested:
		return fmt.Errorf("%w: two processes may be running as %s, or as %s", ErrContested, theirs.id.label(), p.id.label())
	case codeBusy:
		return fmt.Errorf("%w: node %s takes no more connections at present", ErrBusy, theirs.id.label())
	case codeNotReady:
		return fmt.Errorf("%w: node %s takes no stream of %s at present", ErrNotReady, theirs.id.label(), k)
	}
	return fmt.Errorf("%w: refused with reason %d, which this release does not know", ErrHandshake, c)
}
