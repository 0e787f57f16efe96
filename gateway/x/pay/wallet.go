package pay

import (
	"crypto/ed25519"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// transferLife is the number of blocks for which an operator can withhold a transfer.
	transferLife = 100
	// A balance is forwarded when it is this many times the fee: routinely, and when the worker stops.
	routineFees = 10
	finalFees   = 2
	// The interval between transfers doubles from firstInterval to lastInterval. The owner soon sees
	// that payouts work, and a large fleet does not fill the ledger with them.
	firstInterval = 10 * time.Second
	lastInterval  = 30 * time.Minute
)

// Wallet is a worker's key with its owner's choices. The watchers of all operators share one, so that
// they do not forward the same balance twice. The exported fields MUST NOT change after the first use.
type Wallet struct {
	Key     ed25519.PrivateKey
	Payout  ed25519.PublicKey // nil if the money stays with Key
	Genesis *ledgerv1.Genesis // nil if the ledger's values are not verified
	Policy  Policy

	mu        sync.Mutex // held during a transfer
	forwarded Ledger     // the values on which the last successful transfer was based; guarded by mu
}

func (w *Wallet) public() ed25519.PublicKey { return w.Key.Public().(ed25519.PublicKey) }

// worthForwarding reports whether there is a payout account, and a balance of the given number of fees.
func (w *Wallet) worthForwarding(l Ledger, fees uint64) bool {
	return w.Payout != nil && l.Balance > 0 && l.Balance/fees >= l.Fee
}

// forward passes a transfer of the balance to submit, and returns its amount. It returns 0 if another
// watcher is transferring the balance or has done so.
func (w *Wallet) forward(l Ledger, submit func(transaction []byte) error) (uint64, error) {
	if !w.mu.TryLock() {
		return 0, nil
	}
	defer w.mu.Unlock()
	if l.Chain == w.forwarded.Chain && l.Height == w.forwarded.Height {
		return 0, nil
	}
	amount := l.Balance - l.Fee
	transfer := &ledgerv1.Transfer{To: w.Payout, Amount: amount}
	body, err := proto.Marshal(&ledgerv1.Transaction{
		ChainId: l.Chain,
		Sender:  w.public(),
		// With a fixed salt, an operator that shows the same block again obtains the same transaction,
		// which the ledger executes only once.
		Salt:       []byte("shardy/payout/v1"),
		ValidUntil: l.Height + min(l.Window, transferLife),
		Actions:    []*ledgerv1.Action{{Kind: &ledgerv1.Action_Transfer{Transfer: transfer}}},
	})
	if err != nil {
		return 0, err
	}
	signed, err := proto.Marshal(seal.SignTransaction(body, w.Key))
	if err != nil {
		return 0, err
	}
	if err := submit(signed); err != nil {
		return 0, err
	}
	w.forwarded = l
	return amount, nil
}
