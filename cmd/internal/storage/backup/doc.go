// Package backup copies a running deployment to a directory or a bucket, and restores it from there.
//
// A destination is a sequence of numbered manifests. Each adds objects with events and content to those of
// its predecessors, and the last manifest of a run marks a complete backup. These rules keep a destination
// consistent without a lock, even if a run is killed or two run at once:
//
//   - An object is written once, under a random name in the directory of the manifest that will list it.
//     A repair writes the same bytes again.
//   - A manifest is written after its objects, and only if its number is free. Manifests are never removed, so
//     a run that has lost a number to another run can never commit what it has written for that number.
//   - An object is removed only if the manifest of its directory exists, and either does not list it or is
//     followed by one that replaces it. A run also removes its own objects if it fails before it tries to commit them.
//   - A manifest with events is committed only together with, or after, the content that they refer to.
//
// A run first checks the objects that it builds on, and either repairs them or fails. Only damage to a ledger's chain never
// fails a run or a restore. If the orchestrator cannot reproduce such an object, the run begins another copy of the chain,
// or else records the damage. No copy is removed, and a restore takes the one whose intact part is highest.
//
// # Dropped history
//
// A destination keeps the events that the log drops after they were copied. [Schedule.Held] tells the horizon which those
// are, and [Reads] keeps it from overtaking a run. A restore repeats each drop when it reaches its fact, and a [Replica]
// keeps all events for audits.
//
// If the log has dropped events that a destination lacks, the run begins a series: a new copy of the whole log with its
// gaps, its base and its content. The log must have the last event of the previous backup, or reproduce its checkpoint.
// The first backup of a series replaces all earlier packs, because the deletions in the gaps are unknown. The events of
// earlier series stay, but are no longer checked.
//
// A damaged file cannot be repaired once one of its events, or the decision before them, was dropped.
//
// # Limits
//
// A run holds the manifests, a listing and a few objects in memory, the hashes of the content that the latest manifests
// have added, and those of the content that is missing or was deleted since the previous backup.
//
// It remembers about 500,000 blobs from the latest 256 manifests, and stores an older blob again if a new event
// refers to it. A repair of events or an index fails if this release compresses them differently than the one that
// wrote them.
//
// # Format
//
// A document is a line of JSON, followed by a line with that line's SHA-256 in hexadecimal. A list is compressed
// with Zstandard, and each item follows its length in four big-endian bytes. A destination has these files:
//
//   - shardy-backup.json has the format's version, the deployment's identity and a SHA-256 of its keys. The version is 1,
//     and is raised to 2 before the first manifest with the field "drops", and to 3 before the first with "large".
//   - keys is a document that maps each key's file name to its Base64 encoding. With a passphrase it is keys.age,
//     which "age --decrypt" reads.
//   - manifests/N is a document that commits the objects in data/N. N counts from 1, and has ten digits.
//   - data/N/*.events is a list of consecutive events, each encoded as its leaf in the Merkle tree. A gap is encoded
//     like an event. Before the "size" of a series, each item begins with its position in the log, in eight big-endian bytes.
//   - data/N/*.base is a list with the data of the records in the stream $shardy-base.
//   - data/N/*.pack is a list of blobs, of about 16 MiB. A blob above 64 MiB has a group of packs to itself, which
//     has the field "large". Each of those packs is a list with one piece of the blob.
//   - data/N/*.index is a list with one item for each of some packs: the SHA-256 hashes of its blobs.
//   - data/N/*.journal is a list of items of one letter and a hash, for content that is missing (m, or M for a list
//     of chunks), was deleted (e) or has returned (f).
//   - chain/N/* are lists with a ledger's chain, in the order in which the manifests name them: *.genesis has the
//     genesis, and *.blocks has consecutive CertifiedBlocks. If the orchestrator lacks the first blocks, *.changes has
//     the ValidatorsProofs before a snapshot, *.snapshot its manifest and each *.chunk one of its chunks. A validator's
//     votes are never copied, because a copy would be outdated by its next vote.
//
// A manifest has the name, size and SHA-256 of its objects, the index of its "first" event, the Merkle "tree" after
// its last one, and the earlier packs that it "replaces". One with the field "complete" is the backup with the
// number N. The others are steps of a run. A manifest continues the earlier ones with the same "series", the first of which
// has the "base". "drops" is the number of the latest drop in that series. "signed" in "complete" continues the sizes of
// the signed checkpoints, each as a varint of its distance from the one before it in that field.
//
// The field "chain" continues the newest copy with the same "genesis", unless it
// has "start". Its objects also have their position in the chain, and its "damage" names those that are beyond repair.
package backup

import "errors"

// These are the errors of the package; test for them with errors.Is.
var (
	// ErrRefused means that a destination or a target is in a state in which the operation would be wrong.
	ErrRefused = errors.New("refused")
	// ErrDamaged means that a file of a backup is missing or has changed.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrNoBackup means that a location has no complete backup, or not the requested one.
	ErrNoBackup = errors.New("no backup")
)
