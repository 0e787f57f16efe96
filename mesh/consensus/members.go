package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// ErrValidators reports a validator set with which no engine can run.
var ErrValidators = errors.New("invalid validator set")

// termBlocks is the number of blocks after which the lead passes to the next validator. It bounds
// how long a leader can leave a transaction out.
const termBlocks = 16

// members is an immutable validator set.
type members struct {
	set    *ledgerv1.ValidatorSet
	keys   []Key // ascending
	quorum int   // signatures in a certificate
}

func newMembers(set *ledgerv1.ValidatorSet) (*members, error) {
	n := len(set.GetValidators())
	if n == 0 || n > light.MaxValidators {
		return nil, fmt.Errorf("%w: %d validators", ErrValidators, n)
	}
	m := &members{set: set, quorum: light.Quorum(n)}
	for _, v := range set.Validators {
		k, ok := KeyOf(v.GetKey())
		if !ok {
			return nil, fmt.Errorf("%w: a key has %d bytes", ErrValidators, len(v.GetKey()))
		}
		if m.has(k) {
			return nil, fmt.Errorf("%w: duplicate validator %s", ErrValidators, k)
		}
		m.keys = append(m.keys, k)
	}
	slices.SortFunc(m.keys, func(a, b Key) int { return bytes.Compare(a[:], b[:]) })
	return m, nil
}

func (m *members) has(k Key) bool { return slices.Contains(m.keys, k) }

// except returns the validators other than k.
func (m *members) except(k Key) []Key {
	return slices.DeleteFunc(slices.Clone(m.keys), func(other Key) bool { return other == k })
}

// leader returns the validator that proposes first at a height. Within a term, the proposer of the
// previous block keeps the lead, so a validator that is down delays only the first block of its term.
func (m *members) leader(height uint64, previous []byte) Key {
	if k, ok := KeyOf(previous); ok && m.has(k) && height%termBlocks != 0 {
		return k
	}
	return m.keys[height/termBlocks%uint64(len(m.keys))]
}
