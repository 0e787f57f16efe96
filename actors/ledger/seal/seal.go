// Package seal defines the exact bytes that the ledger hashes and signs for transactions, headers,
// votes, approvals and Merkle roots, and the keys of the state trie.
//
// The signed messages are unambiguous: each begins with its own domain separation tag, and
// variable-length fields other than the last have a length prefix. Signatures are verified over the
// bytes as received, never over a re-encoding. The package contains none of the ledger's rules.
package seal

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	"github.com/shardy-network/orchestrator/actors/signatures"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Hash is a SHA-256 digest.
type Hash = [sha256.Size]byte

// Domain separation tags for signed and hashed messages.
const (
	transactionTag = "shardy/transaction/v1\x00"
	headerTag      = "shardy/block/v1\x00"
	voteTag        = "shardy/vote/v1\x00"
	validatorsTag  = "shardy/validators/v1\x00"
	rulesTag       = "shardy/rules/v1\x00"
	voidTag        = "shardy/void/v1\x00"
)

// RulesMark is the key whose empty endowment makes a genesis start with version 2 of the rules.
const RulesMark = "shardy/ledger/rules/version/0002"

// TransactionID returns the ID of a transaction, the SHA-256 of its encoded body.
func TransactionID(body []byte) Hash { return sha256.Sum256(body) }

// TransactionText returns the message that a transaction's sender signs.
func TransactionText(body []byte) []byte { return append([]byte(transactionTag), body...) }

// SignTransaction signs an encoded transaction body.
func SignTransaction(body []byte, key ed25519.PrivateKey) *ledgerv1.SignedTransaction {
	return &ledgerv1.SignedTransaction{Body: body, Signature: ed25519.Sign(key, TransactionText(body))}
}

// HeaderHash returns the hash that identifies a block, given its encoded header.
func HeaderHash(header []byte) Hash {
	h := sha256.New()
	h.Write([]byte(headerTag))
	h.Write(header)
	return Hash(h.Sum(nil))
}

// VoteText returns the message that a validator signs to commit to a block, or nil if the vote's
// hashes have the wrong length.
func VoteText(chain string, v *ledgerv1.Vote) []byte {
	if len(v.GetBlock()) != sha256.Size || len(v.GetMetadata()) != sha256.Size {
		return nil
	}
	b := appendTagged(nil, voteTag, chain)
	b = binary.BigEndian.AppendUint64(b, v.GetHeight())
	b = binary.BigEndian.AppendUint64(b, v.GetView())
	b = append(b, v.GetBlock()...)
	b = append(b, v.GetMetadata()...)
	return binary.BigEndian.AppendUint64(b, v.GetValidatorsVersion())
}

// SignVote returns the signature of a vote, or nil if the vote is malformed.
func SignVote(chain string, v *ledgerv1.Vote, key ed25519.PrivateKey) []byte {
	text := VoteText(chain, v)
	if text == nil {
		return nil
	}
	return ed25519.Sign(key, text)
}

// VerifyVote reports whether signature is the validator's signature of the vote.
func VerifyVote(chain string, v *ledgerv1.Vote, validator, signature []byte) bool {
	text := VoteText(chain, v)
	return text != nil && Verify(validator, text, signature)
}

// Verify reports whether signature is a valid Ed25519 signature of text by key. It returns false
// for a malformed key or signature.
func Verify(key, text, signature []byte) bool {
	return signatures.Verify(key, text, signature)
}

// VoteOf returns the unsigned vote that each of the certificate's signatures covers.
func VoteOf(c *ledgerv1.Certificate, validatorsVersion uint64) *ledgerv1.Vote {
	metadata := sha256.Sum256(c.GetMetadata())
	return &ledgerv1.Vote{
		Height: c.GetHeight(), View: c.GetView(), Block: c.GetBlock(), Metadata: metadata[:], ValidatorsVersion: validatorsVersion,
	}
}

// ValidatorsText returns the message that current validators sign to approve a validator set
// change, given its encoded body.
func ValidatorsText(chain string, change []byte) []byte {
	return append(appendTagged(nil, validatorsTag, chain), change...)
}

// VoidText returns the message that validators sign to void a penalty, given the action's encoded
// body.
func VoidText(chain string, void []byte) []byte {
	return append(appendTagged(nil, voidTag, chain), void...)
}

// RulesText returns the message that validators sign to approve a switch of the rules, given its
// encoded body.
func RulesText(chain string, change []byte) []byte {
	return append(appendTagged(nil, rulesTag, chain), change...)
}

// appendTagged appends tag and the length-prefixed text to b.
func appendTagged(b []byte, tag, text string) []byte {
	b = append(b, tag...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(text)))
	return append(b, text...)
}

// Root returns the RFC 6962 Merkle root of entries, which are a block's transactions or its encoded
// receipts.
func Root(entries [][]byte) Hash {
	root, err := tlog.TreeHash(int64(len(entries)), hashReader(entries))
	if err != nil {
		panic(err) // The reader never fails.
	}
	return Hash(root)
}

// Path returns the RFC 6962 inclusion proof for entries[index]. The index MUST be in range.
func Path(entries [][]byte, index int) [][]byte {
	proof, err := tlog.ProveRecord(int64(len(entries)), int64(index), hashReader(entries))
	if err != nil {
		panic(err) // The reader never fails, so the index is out of range.
	}
	var path [][]byte
	for _, h := range proof {
		path = append(path, bytes.Clone(h[:]))
	}
	return path
}

// hashReader builds the Merkle tree of entries and returns a reader for its hashes.
func hashReader(entries [][]byte) tlog.HashReader {
	var stored []tlog.Hash
	read := tlog.HashReaderFunc(func(indexes []int64) ([]tlog.Hash, error) {
		out := make([]tlog.Hash, len(indexes))
		for i, x := range indexes {
			out[i] = stored[x]
		}
		return out, nil
	})
	for i, e := range entries {
		hashes, err := tlog.StoredHashes(int64(i), e, read)
		if err != nil {
			panic(err) // The reader never fails.
		}
		stored = append(stored, hashes...)
	}
	return read
}

// The functions below return the keys of the state trie.

// AccountKey returns the trie key of the account with the given public key.
func AccountKey(key []byte) trie.Hash { return trie.Key("account", key) }

// EscrowKey returns the trie key of an orchestrator's escrow for a job.
func EscrowKey(owner []byte, job string) trie.Hash { return trie.Key("escrow", joinKey(owner, job)) }

// AnchorKey returns the trie key of an orchestrator's latest log checkpoint.
func AnchorKey(orchestrator []byte) trie.Hash { return trie.Key("anchor", orchestrator) }

// CursorKey returns the trie key of the record of an orchestrator's last range settlement.
func CursorKey(orchestrator []byte) trie.Hash { return trie.Key("ranges", orchestrator) }

// BranchKey returns the trie key of the end of a branch of an orchestrator's log.
func BranchKey(orchestrator []byte, branch uint64) trie.Hash {
	return trie.Key("branch", binary.BigEndian.AppendUint64(joinKey(orchestrator, ""), branch))
}

// ResultsKey returns the trie key of a bitmap in an orchestrator's set of resolved results.
func ResultsKey(orchestrator []byte, branch uint64, level uint8, index uint64) trie.Hash {
	b := append(binary.BigEndian.AppendUint64(joinKey(orchestrator, ""), branch), level)
	return trie.Key("results", binary.BigEndian.AppendUint64(b, index))
}

// EarningsKey returns the trie key of the sum of an orchestrator's range settlements for a worker.
func EarningsKey(orchestrator, worker []byte) trie.Hash {
	return trie.Key("earnings", append(joinKey(orchestrator, ""), worker...))
}

// PenaltyKey returns the trie key of a worker's penalty for an orchestrator's job. The entry exists
// while the penalty is open to appeal.
func PenaltyKey(orchestrator, worker []byte, job string) trie.Hash {
	return trie.Key("penalty", append(joinKey(orchestrator, ""), joinKey(worker, job)...))
}

// SettledKey returns the trie key of the record of an orchestrator's settlement of a job.
func SettledKey(orchestrator []byte, job string) trie.Hash {
	return trie.Key("settled", joinKey(orchestrator, job))
}

// DueKey returns the trie key of the first page of the state changes, such as refunds, that are
// scheduled for a height.
func DueKey(height uint64) trie.Hash { return DuePageKey(height, 0) }

// DuePageKey returns the trie key of a page of the state changes that are scheduled for a height.
// Pages are numbered from 0.
func DuePageKey(height uint64, page uint32) trie.Hash {
	b := binary.BigEndian.AppendUint64(nil, height)
	if page > 0 {
		b = binary.BigEndian.AppendUint32(b, page)
	}
	return trie.Key("due", b)
}

// DueCursorKey returns the trie key of the position of the next scheduled state changes to run. The
// entry exists only while some are overdue.
func DueCursorKey() trie.Hash { return trie.Key("cursor", nil) }

// EvidenceKey returns the trie key that marks a piece of evidence as used.
func EvidenceKey(id Hash) trie.Hash { return trie.Key("evidence", id[:]) }

// TransactionKey returns the trie key that marks a transaction as executed until it expires.
func TransactionKey(id Hash) trie.Hash { return trie.Key("transaction", id[:]) }

// ValidatorsKey returns the trie key of the validator set for the next block.
func ValidatorsKey() trie.Hash { return trie.Key("validators", nil) }

// SupplyKey returns the trie key of the money supply totals.
func SupplyKey() trie.Hash { return trie.Key("supply", nil) }

// ParamsKey returns the trie key of the chain's parameters.
func ParamsKey() trie.Hash { return trie.Key("params", nil) }

// RulesKey returns the trie key of the latest switch of the rules, which is a RulesChangeBody.
func RulesKey() trie.Hash { return trie.Key("rules", nil) }

// joinKey returns the length-prefixed key followed by name.
func joinKey(key []byte, name string) []byte {
	b := binary.BigEndian.AppendUint16(nil, uint16(len(key)))
	return append(append(b, key...), name...)
}
