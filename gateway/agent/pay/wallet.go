package pay

import (
	"crypto/ed25519"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// transferLife is the number of blocks for which an operator can withhold a transfer.
	transferLife = 100
	// maxTransfers is the number of transfers that a wallet remembers. Each operator may use another ledger.
	maxTransfers = 32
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
	// GenesisFile is the SHA-256 of the file from which Genesis was read. If it is zero, only the chain's name and
	// validators are verified.
	GenesisFile [32]byte
	Policy      Policy

	mu        sync.Mutex  // held during a transfer
	transfers []*transfer // oldest first; guarded by mu
}

// A transfer is a signed payout of a whole balance.
type transfer struct {
	basis    Ledger // the values from which it was made
	signed   []byte
	until    uint64 // the height of its block or, while that is unknown, the last height at which it is valid
	finished bool   // the ledger has executed or refused it
}

// spends reports whether l still shows the balance that the transfer spends, because its operator lags behind or the
// transfer is not in a block yet.
func (t *transfer) spends(l Ledger) bool {
	// A transfer that is made from a much older block has expired and costs nothing. Leaving those blocks out keeps an
	// operator that invents a great height from ending all payouts.
	if l.Chain != t.basis.Chain || l.Height >= t.until || l.Height+transferLife < t.basis.Height {
		return false
	}
	// The confirmation may have been lost. The balance has then fallen, apart from the earnings since.
	fallen := l.Height > t.basis.Height && l.Balance+t.basis.Earned < t.basis.Balance+l.Earned
	return !fallen
}

func (w *Wallet) public() ed25519.PublicKey { return w.Key.Public().(ed25519.PublicKey) }

// worthForwarding reports whether there is a payout account, and a balance of the given number of fees.
func (w *Wallet) worthForwarding(l Ledger, fees uint64) bool {
	return w.Payout != nil && l.Balance > 0 && l.Balance/fees >= l.Fee
}

// forward passes a transfer of the balance to submit, and returns its amount. It returns 0 if another watcher is
// transferring the balance or has done so. It signs a balance only once, and repeats an unconfirmed transfer unchanged.
func (w *Wallet) forward(l Ledger, submit func(signed []byte) (block uint64, err error)) (uint64, error) {
	if !w.mu.TryLock() {
		return 0, nil
	}
	defer w.mu.Unlock()
	t, err := w.transferOf(l)
	if err != nil || t.finished {
		return 0, err
	}
	block, err := submit(t.signed)
	t.finished = err == nil || block > 0
	if block > t.basis.Height {
		t.until = min(t.until, block)
	}
	if err != nil {
		return 0, err
	}
	return t.basis.Balance - t.basis.Fee, nil
}

// transferOf returns the transfer that spends the balance in l, and signs it if there is none. The caller holds mu.
func (w *Wallet) transferOf(l Ledger) (*transfer, error) {
	if i := slices.IndexFunc(w.transfers, func(t *transfer) bool { return t.spends(l) }); i >= 0 {
		return w.transfers[i], nil
	}
	t := &transfer{basis: l, until: l.Height + min(l.Window, transferLife)}
	action := &ledgerv1.Transfer{To: w.Payout, Amount: l.Balance - l.Fee}
	body, err := proto.Marshal(&ledgerv1.Transaction{
		ChainId: l.Chain,
		Sender:  w.public(),
		// With a fixed salt, an operator that shows the same block again obtains the same transaction,
		// which the ledger executes only once.
		Salt:       []byte("shardy/payout/v1"),
		ValidUntil: t.until,
		Actions:    []*ledgerv1.Action{{Kind: &ledgerv1.Action_Transfer{Transfer: action}}},
	})
	if err != nil {
		return nil, err
	}
	t.signed, err = proto.Marshal(seal.SignTransaction(body, w.Key))
	if err != nil {
		return nil, err
	}
	if len(w.transfers) == maxTransfers {
		w.transfers = slices.Delete(w.transfers, 0, 1)
	}
	w.transfers = append(w.transfers, t)
	return t, nil
}
