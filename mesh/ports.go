package mesh

import (
	"errors"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Errors returned by a Mesh.
var (
	ErrClosed = errors.New("mesh: closed")
	ErrBusy   = errors.New("mesh: the queue of outgoing transactions is full")
	// ErrOff reports the use of a topic that is disabled; see Ports.
	ErrOff       = errors.New("mesh: topic is disabled because its callback in Ports is not set")
	ErrMalformed = errors.New("mesh: malformed message")
	ErrTooLarge  = errors.New("mesh: message too large")
	// ErrNotNow marks a message that is not invalid but is not wanted at present. CheckTransaction
	// wraps it for an expired transaction, for example. The message is dropped, and its sender
	// keeps its score.
	ErrNotNow = errors.New("mesh: message ignored")
)

// Ports holds the callbacks that connect a Mesh to the rest of the process.
//
// Transactions and Announced are each called from one goroutine, in order of arrival. While one of
// them blocks, messages of its topic are queued, and then dropped and counted. Other topics
// continue, but Close waits.
//
// The other callbacks are called concurrently. They MUST NOT block, because they are called with
// network locks held.
type Ports struct {
	// CheckTransaction validates an encoded SignedTransaction in isolation. An error that depends
	// on state that may differ between honest orchestrators MUST wrap ErrNotNow, because every
	// other error lowers the sender's score. If it is nil, the transactions topic is disabled.
	CheckTransaction func(tx []byte) error
	// Transactions receives validated transactions that were not received before. It may retain
	// them.
	Transactions func(txs [][]byte)
	// Validators returns the current validator set, or nil if that is not yet known. If the field
	// is nil, block announcements are disabled.
	Validators func() *ledgerv1.ValidatorSet
	// Announced receives announcements whose certificate was signed by the current validator set,
	// once per block.
	Announced func(Announcement)
	// Height returns the height of the last block. If it is nil, the height is 0.
	Height func() uint64
	// Capacity returns the capacity to advertise in presence messages. If it is nil, the capacity
	// is zero.
	Capacity func() Capacity
	// Offer, if set, returns the signed offer to advertise in presence messages, or nil.
	Offer func() *ledgerv1.WorkOffer
}

// Capacity describes how much work an orchestrator could take over from others.
type Capacity struct {
	Idle        [3]uint32 `json:"idle"`         // idle workers in tiers 1 to 3
	FreeCredits uint64    `json:"free_credits"` // assignments that could start immediately
}

// Announcement describes a block that a quorum of validators has committed.
type Announcement struct {
	From        string // peer ID of the publisher
	Hash        [32]byte
	Header      *ledgerv1.Header
	HeaderBytes []byte // the encoding that Hash covers
	Certificate *ledgerv1.Certificate
}
