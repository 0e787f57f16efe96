// Package audit checks an event log for consistency and explains the verdicts in it.
//
//   - [Replay] runs every recorded command through the version of the rules that decided it, and
//     compares the result with the recorded facts. It also verifies the evidence that the decisions
//     took on trust, such as signatures.
//   - [Explain] and [Tell] describe how one job reached its verdict.
//   - [ExplainPipeline] states how well one pipeline was checked, and verifies that statement.
//   - [Case.WriteBundle] writes a job's records and proofs to a file, a bundle, which [Check]
//     verifies offline.
//   - [WhatIf] decides recorded results again under other policies.
//
// A log without divergences contains exactly the facts that its commands produce, every fact
// matches its digest, and every attestation, checksum and placement in it is valid. A bundle that
// is sound under a trusted key contains byte-exact records of the log that the key signed, and
// shows the result that each contradicted worker signed. WhatIf with the recorded policy reproduces
// the recorded verdicts. A command whose rules version is missing from this build counts as
// undecidable, never as correct. No log or file can cause a panic or unbounded memory use.
//
// A pipeline's statement is verified in three steps. The revealed key must match the recorded commitment, and the
// report is computed again from the order that the key gives. The job of each checked chunk must have a result of
// the referee with the same output. The job of each unchecked chunk must have a verdict with the stated output and
// workers. A job that was deleted or has been a dead letter may have no record of its check, so such checks are
// counted separately.
//
// If history was dropped, Replay covers the remaining events. It checks that the gaps precede the announced horizon and
// have the announced size, that only workers, shards, balances and the horizon have truncated streams, and that no part
// of retained work is missing. It takes the first snapshot of a truncated stream on trust. Only with the dropped events
// can it check that a job outside a pipeline had been deleted. It does not check the totals in the log's base.
//
// There are limits. Replay alone cannot detect a log that was rewritten as a whole with consistent
// commands, facts and digests. Nor can it detect a change to a part of a command that no fact
// depends on, because the envelope's digest does not cover the command. The Merkle tree of package
// transparency protects against both: a record's leaf covers its metadata, which includes the
// command, so "audit verify" and bundle checks detect such changes. A leaf does not cover a
// record's position or append time. A proof shows that a record is in the log, never that one is
// absent, so a bundle may omit a job's latest records. A worker's signature identifies the sender
// of a result; only running the module again shows that the result is correct. WhatIf can use only
// the results that workers actually returned.
package audit
