package leadership

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Queues move one after the other, so no window of recent bodies could span a backlog. But the target
// has stored the shared bodies of the queues that came before. The sender therefore offers those of
// its next blocks, and both ends fill a window with the ones that the target has read from its store.
// The target keeps these in memory until the next offer, so it does not matter if its queues delete them.
//
// The store's hash only finds a body, and a tenant could publish one with the hash of another's. A tag
// proves that it is the same; see newTagger.

// bodyStore is a Log that finds shared bodies by their content. *store.Store implements it.
type bodyStore interface {
	SharedBody(hash uint64, size int) []byte
}

const (
	// offerBytes is the size at which the blocks of an offer are enough for its round trip.
	offerBytes = 4 << 20
	// offerPart is the size of the parts in which the store keeps a body.
	offerPart = 8 << 20
)

// blockSender sends the blocks of one part of a move, in their order.
type blockSender struct {
	put func(*peerv1.ReceiveRequest) error
	// answer waits for the response to an offer. If it is nil, all blocks are sent whole.
	answer func() (*peerv1.ReceiveResponse, error)

	held      []heldBlock // for the next offer; the first has a shared body
	heldBytes int
	omitted   int64 // bytes that were not sent
}

type heldBlock struct {
	*queue.MovedBlock
	bodies []bodypack.Span
}

// add sends k, or holds it until flush.
func (s *blockSender) add(k *queue.MovedBlock) error {
	var bodies []bodypack.Span
	if s.answer != nil {
		bodies = storedParts(k.Records)
	}
	if len(bodies)+len(s.held) == 0 {
		return sendBlock(s.put, k, k.Records, nil)
	}
	s.held = append(s.held, heldBlock{k, bodies})
	s.heldBytes += len(k.Records)
	if s.heldBytes < offerBytes {
		return nil
	}
	return s.flush()
}

// storedParts returns the shared bodies of records as the store divides them.
func storedParts(records []byte) (parts []bodypack.Span) {
	for _, body := range bodypack.Find(records) {
		for done := 0; done < body.Len; done += offerPart {
			parts = append(parts, bodypack.Span{Pos: body.Pos + done, Len: min(body.Len-done, offerPart)})
		}
	}
	return parts
}

// flush sends the held blocks, without the bodies that the target has.
func (s *blockSender) flush() error {
	if len(s.held) == 0 {
		return nil
	}
	packer, err := s.offer()
	if err != nil {
		return err
	}
	for _, k := range s.held {
		carried, marks := packer.Pack(k.Records, k.bodies)
		s.omitted += int64(len(k.Records) - len(carried))
		if err := sendBlock(s.put, k.MovedBlock, carried, marks); err != nil {
			return err
		}
	}
	s.held, s.heldBytes = nil, 0
	return nil
}

// offer returns a packer that knows which bodies of the held blocks the target has.
func (s *blockSender) offer() (*bodypack.Packer, error) {
	var bodies [][]byte
	offer := &peerv1.Offer{Key: make([]byte, aes.BlockSize)}
	_, _ = rand.Read(offer.Key) // it never fails
	tag, err := newTagger(offer.Key)
	if err != nil {
		return nil, err
	}
	for _, k := range s.held {
		for _, span := range k.bodies {
			body := span.In(k.Records)
			bodies = append(bodies, body)
			offer.Bodies = append(offer.Bodies, &peerv1.OfferedBody{Hash: xxhash.Sum64(body), Size: uint32(len(body)), Tag: tag(body)})
		}
	}
	if err := s.put(&peerv1.ReceiveRequest{Offer: offer}); err != nil {
		return nil, err
	}
	answer, err := s.answer()
	if err != nil {
		return nil, err
	}
	if len(answer.GetHas()) != len(bodies) {
		return nil, fmt.Errorf("%d answers to an offer of %d bodies", len(answer.GetHas()), len(bodies))
	}
	packer := &bodypack.Packer{Window: bodypack.Borrowing()}
	for i, has := range answer.GetHas() {
		if has {
			packer.Add(bodies[i])
		}
	}
	return packer, nil
}

// newTagger returns GMAC as a universal hash. Whatever two different parts of bodies are, their tags
// under a new random key are equal with a probability below 2^-100. No publisher sees a key or a tag, so
// one nonce serves for all. SHA-256 would double the time of a move on a CPU without instructions for it.
func newTagger(key []byte) (func(body []byte) []byte, error) {
	keyed, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCM(keyed)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, gcm.NonceSize())
	return func(body []byte) []byte { return gcm.Seal(nil, nonce, nil, body) }, nil
}

var errLargeOffer = errors.New("an offer has too many bodies")

// findOffered returns a window with those of the offered bodies that log has, and says which they are.
func findOffered(log Log, offer *peerv1.Offer) (window bodypack.Window, has []bool, _ error) {
	window, has = bodypack.Borrowing(), make([]bool, len(offer.GetBodies()))
	store, ok := log.(bodyStore)
	if !ok {
		return window, has, nil
	}
	tag, err := newTagger(offer.GetKey())
	if err != nil {
		return window, nil, err
	}
	var total int64
	for i, offered := range offer.GetBodies() {
		total += int64(offered.GetSize())
		if total > offerBytes+block.MaxRecordLen {
			return window, nil, errLargeOffer
		}
		body := store.SharedBody(offered.GetHash(), int(offered.GetSize()))
		has[i] = body != nil && bytes.Equal(tag(body), offered.GetTag())
		if has[i] {
			window.Add(body)
		}
	}
	return window, has, nil
}
