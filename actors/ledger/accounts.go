package ledger

import (
	"crypto/ed25519"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// CountAccounts returns the number of accounts in constant time.
func (s State) CountAccounts() uint64 { return s.numAccounts }

// Accounts yields all accounts in the order of their trie keys. It scans the whole state.
func (s State) Accounts() func(yield func(*ledgerv1.Account) bool) {
	return func(yield func(*ledgerv1.Account) bool) {
		for trieKey, v := range s.trie.All(Hash{}) {
			if isAccount(trieKey, v) && !yield(decode(v, new(ledgerv1.Account))) {
				return
			}
		}
	}
}

// AccountsFrom returns up to limit accounts in the order of their trie keys, starting at the key
// from. It scans at most maxScanned state entries, including entries that are not accounts. If more
// is true, the scan can be resumed at next.
func (s State) AccountsFrom(from Hash, limit, maxScanned int) (accounts []*ledgerv1.Account, next Hash, more bool) {
	for trieKey, v := range s.trie.All(from) {
		if len(accounts) >= limit || maxScanned <= 0 {
			return accounts, trieKey, true
		}
		maxScanned--
		if isAccount(trieKey, v) {
			accounts = append(accounts, decode(v, new(ledgerv1.Account)))
		}
	}
	return accounts, Hash{}, false
}

// accountKeyTag is the protobuf tag and length of Account.key, the last field of every encoded
// account. The account's trie key is derived from that field.
var accountKeyTag = protowire.AppendVarint(protowire.AppendTag(nil, 11, protowire.BytesType), ed25519.PublicKeySize)

// isAccount reports whether a state entry is an account, without decoding it.
func isAccount(trieKey Hash, value []byte) bool {
	cut := len(value) - ed25519.PublicKeySize
	tag := cut - len(accountKeyTag)
	return tag >= 0 && string(value[tag:cut]) == string(accountKeyTag) && seal.AccountKey(value[cut:]) == trieKey &&
		!isRulesMark(trieKey, value)
}
