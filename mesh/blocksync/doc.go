// Package blocksync transfers blocks and snapshots between orchestrators. A Server serves the
// contents of its chain. A Client brings a chain up to date, starting from genesis, from its last
// block or from a snapshot.
//
// The package guarantees that:
//
//   - data from a peer enters the chain only if validators have certified it and package chain has
//     verified it;
//   - no response causes an allocation beyond the protocol's limits;
//   - a peer that sends invalid data, stalls or sends too slowly is abandoned for another one;
//   - snapshot chunks are not downloaded again after a restart.
//
// A Client cannot learn of a newer block if the validators that it reaches withhold it. If the
// validator set has changed, a snapshot is trusted through a sequence of changes, each certified by
// the preceding set. An attacker who holds the keys of a long-retired quorum can therefore lead a
// node that knows only genesis onto a different history (weak subjectivity). A block that the
// operator trusts (chain.Trusted) prevents this.
//
// Both protocols use uvarint-delimited protobuf messages (shardy.ledger.v1, sync.proto) and carry
// one request per stream. The client closes its side after the request. The response is either a
// single message or a sequence that closes with an end message.
//
//	/shardy/blocks/sync/1.0.0      status -> status; range -> block* end; changes -> changes | end
//	/shardy/state/snapshot/1.0.0   list -> manifest | end; chunk -> chunk | end
//
// The target height is the (f+1)-th highest that validators report, so at least one honest
// validator has reached it. Peers are ranked by failures and speed. A peer that sends provably
// invalid data is banned for a while.
package blocksync
