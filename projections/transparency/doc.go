// Package transparency makes tampering with the event log detectable. It maintains an RFC 6962
// Merkle tree over all records, signs checkpoints of that tree, and produces proofs that anyone can
// verify with only the server's public key.
//
// As long as the tree's directory is preserved, two different roots are never signed for the same
// size, and nothing is signed over a history that contradicts a stored checkpoint.
// [Tree.HoldPublished] extends that to a checkpoint that was stored elsewhere. [Verify] detects
// any record that was changed, moved, inserted or removed after a checkpoint covered it, and
// identifies the record as precisely as the hash tiles allow.
//
// There are limits. An attacker with both the directory and the server's key can forge the tiles
// and the checkpoints; only a checkpoint that was copied elsewhere exposes that. Records written
// since the last checkpoint are compared only with the tiles. The tree signs records as it first
// read them, so a later change to a record does not affect the next checkpoint. The change is
// detected when the log is read again: by Verify, by a proof of that record, or by a rebuild.
//
// # Leaves
//
// Every record whose type does not begin with "$" is a leaf, unless [Options.OwnStreams] leaves it
// out because it is foreign: another application wrote it. Leaves are in log order and numbered
// from 0. Types that begin with "$" are internal to the store (stream metadata, links, statistics)
// and differ between stores. Deleting a stream hides its records from readers of that stream but
// does not remove them from the log, so their leaves remain. A log that was scavenged or truncated
// no longer matches its tree, and Verify reports that.
//
// A version 1 leaf has the following layout, with big-endian numbers. Its hash is the SHA-256 of
// the byte 0x00 followed by the leaf.
//
//	offset 0   the version, 1
//	offset 1   flags: 1 if the data is JSON
//	offset 2   event ID, 16 bytes
//	offset 18  revision of the record in its stream, 8 bytes
//	offset 26  stream, type, metadata and data, each preceded by a 4-byte length
//
// The leaf omits the position, because positions are opaque and differ between stores, and the
// leaf's index already orders the record. It also omits the append time, because stores round it
// differently and some clients see only milliseconds. No decision reads the append time. Decisions
// use the time in the command, which is part of the metadata.
//
// # Proofs and checkpoints
//
// A checkpoint is a signed note (c2sp.org/signed-note, c2sp.org/tlog-checkpoint) with an origin, a
// size and a root. The server's Ed25519 key signs it under the name of the origin, which is
// "shardy/" followed by the first 8 bytes of that key in hexadecimal. Hash tiles follow
// c2sp.org/tlog-tiles, with a height of 8; there are no entry bundles. A proof file is a
// c2sp.org/tlog-proof whose extra data is the leaf.
//
// # Dropped history
//
// A record that is dropped at the horizon stays a leaf. Its place in the log is taken by a [Gap], which has the roots of
// the dropped subtrees, so the tree can be rebuilt from the remaining log and has the same roots. When the tree applies
// the fact HorizonMoved, it removes the level 0 tiles before the horizon, and from then on derives them from the log.
// What remains of 256 dropped leaves is their hash at level 1 and one position. A request that needs a dropped leaf
// fails with [ErrGone].
//
// A checkpoint can be compared with the log only if no dropped subtree extends across its end, so gaps are cut at
// [Tree.SignedSizes]. A cut leaves at most eight more hashes. The tree does not sign after a checkpoint that it
// could not compare, unless a later one matches, because a forged gap could otherwise hide a changed history. Verify
// reports an external checkpoint of that kind, and gaps that differ from what HorizonMoved has announced.
//
// # The second origin
//
// Releases before rules version 4 made leaves of foreign records too. Where such a release may have
// read a foreign record, it has signed other roots for the same sizes, so the tree signs under a
// second origin, which ends in "/2". That is the case if a foreign record precedes a record of the
// earlier rules, or directly follows one. Every member derives this from the log before it signs
// the next leaf, and records it in the stream "deployment-origin", which survives a scavenge. The
// leaves are the same under both origins. The stored tree is kept for Verify and for a rollback. The
// tree of the second origin is in a subdirectory. It begins as a copy, or is built again if the
// stored tree has foreign leaves.
//
// # Restores
//
// A restored log may have lost records that a checkpoint covers, and nobody can know that there is no
// such checkpoint. Each restore therefore records a new, random origin in the log, with a signed
// checkpoint of the records that it kept. The tree of that origin is in a subdirectory of its own, and
// is built from the first record, so the checkpoints of earlier origins still match the kept records.
package transparency
