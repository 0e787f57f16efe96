package consensus

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"time"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Key is a validator's ed25519 public key, which identifies it.
type Key [ed25519.PublicKeySize]byte

// String returns the first four bytes of the key in hex, for logs.
func (k Key) String() string { return hex.EncodeToString(k[:4]) }

// KeyOf converts b to a Key. It returns false if b has the wrong length.
func KeyOf(b []byte) (Key, bool) {
	if len(b) != len(Key{}) {
		return Key{}, false
	}
	return Key(b), true
}

// Place is the position of a proposed block in the chain, as the engine knows it independently of
// the block's bytes. The block's header MUST match it.
type Place struct {
	Height            uint64
	Proposer          Key    // leader at the time of the proposal
	ValidatorsVersion uint64 // version of the validator set that agrees on the block
}

// Application is the replicated state machine that builds and executes blocks. Propose, Verify,
// Commit and Validators are never called concurrently. Check, Height and Block may be called at any
// time, from many goroutines.
type Application interface {
	// Check rejects a transaction that would make the next block invalid. Checks that depend on
	// state belong to execution, where a failed transaction is recorded and does no harm. The one
	// exception is the version of the ledger's rules: a rejection can be reversed by a later block,
	// and an acceptance by a change of the validators. Check is called repeatedly for the same bytes
	// and SHOULD cache its result.
	Check(tx []byte) error
	// Propose builds the header of the block that follows the last committed one, including the
	// state root that results from txs. All of txs have passed Check.
	Propose(at Place, txs [][]byte, now time.Time) (header []byte, err error)
	// Verify checks each transaction of a proposed block and executes the block on a temporary
	// state. It rejects a header that is not byte for byte one that an honest leader's Propose
	// could have built.
	Verify(at Place, block *ledgerv1.Block) error
	// Commit executes a block and MUST make it durable before returning. Verify may not have been
	// called for the block, because the certificate proves that a quorum verified it. Committing a
	// height again has no effect and returns nil.
	Commit(block *ledgerv1.Block, certificate *ledgerv1.Certificate) error
	// Height returns the height of the last committed block. Genesis has height 0.
	Height() uint64
	// Block returns a committed block with its certificate.
	Block(height uint64) (*ledgerv1.CertifiedBlock, error)
	// Validators returns the validator set that agrees on block Height()+1.
	Validators() (*ledgerv1.ValidatorSet, error)
}

// Puller fetches blocks from peers. The blocks need not be trustworthy, because the engine verifies
// every certificate.
type Puller interface {
	// Target returns the (f+1)-th highest height that validators report, which at least one honest
	// validator has therefore reached. If too few respond, it returns 0, and also an error if it gave
	// up waiting for them. The engine then asks less often.
	Target(ctx context.Context) (uint64, error)
	// Pull fetches the blocks from..to, inclusive, and passes them to accept in order. It stops
	// when accept rejects a block or no more are available.
	Pull(ctx context.Context, from, to uint64, accept func(*ledgerv1.CertifiedBlock) error) error
}

// Transport carries frames between validators. It MUST authenticate the sender of each frame, and
// MUST deliver the frames of one sender in order. It may lose frames.
type Transport interface {
	// Receive sets the callback for incoming frames. It is called once, before Peers. The callback
	// may block, which delays only frames from the same peer. If it returns an error, the peer has
	// violated the protocol.
	Receive(func(from Key, frame []byte) error)
	// Peers sets the validators with which to exchange frames, and the maximum frame size in bytes.
	// The transport skips its own key. If its own key is not in the list, it SHOULD send nothing,
	// because the validators would ignore it.
	Peers(validators []*ledgerv1.Validator, maxFrame int)
	// Send queues a frame and MUST NOT block. It returns false if the queue is full or the peer is
	// unknown. The caller must not modify the frame afterwards.
	Send(to Key, frame []byte) bool
	// Close closes all streams and waits for running callbacks to return.
	Close() error
}
