package ledger

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// canonical encodes state entries, headers and receipts. None of these messages contains a map or a
// float, so their content determines their bytes. All validators must produce the same bytes;
// TestGolden pins them.
var canonical = proto.MarshalOptions{Deterministic: true}

func encode(m proto.Message) []byte {
	b, err := canonical.Marshal(m)
	if err != nil {
		return nil // Only invalid UTF-8 fails, and Check and ParseGenesis reject it.
	}
	return b
}

func unmarshal(b []byte, m proto.Message) error { return proto.Unmarshal(b, m) }

// decode decodes a value that this package encoded. It returns no error, because the state root
// authenticates the bytes.
func decode[M proto.Message](b []byte, m M) M {
	if unmarshal(b, m) != nil {
		proto.Reset(m)
	}
	return m
}

// lookup decodes the entry at a trie key, or returns nil if there is none.
func lookup[T any, M interface {
	*T
	proto.Message
}](s State, trieKey Hash,
) M {
	v := s.trie.Get(trieKey)
	if v == nil {
		return nil
	}
	return decode(v, M(new(T)))
}

// allFieldsKnown reports whether m and its nested messages have no unknown fields. This version
// would ignore a field that a newer version executes, and their states would diverge.
func allFieldsKnown(m protoreflect.Message) bool {
	if len(m.GetUnknown()) > 0 {
		return false
	}
	ok := true
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				ok = ok && allFieldsKnown(v.List().Get(i).Message())
			}
		default:
			ok = allFieldsKnown(v.Message())
		}
		return ok
	})
	return ok
}

func newAccount(key []byte) *ledgerv1.Account {
	return &ledgerv1.Account{Key: key, ReputationPpm: FirstReputation}
}

// cloneAccount returns a copy of a that a draft may modify. The Unbonding entries are shared, so
// they must be replaced rather than modified.
func cloneAccount(a *ledgerv1.Account) *ledgerv1.Account {
	return &ledgerv1.Account{
		Balance: a.Balance, Stake: a.Stake, Unbonding: append([]*ledgerv1.Unbonding(nil), a.Unbonding...),
		JailedUntil: a.JailedUntil, Tombstoned: a.Tombstoned, ReputationPpm: a.ReputationPpm, Settled: a.Settled,
		Contradicted: a.Contradicted, Earned: a.Earned, Slashed: a.Slashed, Key: a.Key,
	}
}
