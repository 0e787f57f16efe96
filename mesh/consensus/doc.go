// Package consensus orders transactions into blocks, on which a quorum of mutually distrusting
// validators agrees.
//
// As long as at most f = (n-1)/3 of the n validators are Byzantine, it guarantees that:
//
//   - no two honest validators commit different blocks at the same height;
//   - every block is delivered once and in order, with a certificate that actors/ledger/light can
//     verify on its own;
//   - a transaction that an honest validator accepted is eventually included in a block, provided
//     that more than two thirds of the validators are honest and can reach each other.
//
// Each key has one vote, so three validators tolerate no crash and six tolerate one. With more than f
// Byzantine validators, nothing is guaranteed. Transactions are opaque here; the Application
// interprets them.
//
// # Design
//
// CometBFT decides each block in rounds. A validator stores the decision, and only then signs a Vote
// for the block, which it does for one block per height whatever CometBFT does. A quorum of Votes is
// the certificate. Nothing outside this package depends on CometBFT's blocks or commits.
//
// Every block is decided by a new CometBFT chain that ends after one block, although CometBFT is meant
// to run for a long time. One long-lived chain is worse here for three reasons:
//
//   - It rotates the proposer at every height. With one of four validators down, every fourth block
//     waits for a timeout, and blocks take more than five times as long on average.
//   - It cannot start without its own commit of the previous block. Block sync, snapshots and backups
//     carry only certificates, so a ledger whose validators were all restored could not continue.
//   - It must still restart after every catch-up and every change of the validators, so it needs the
//     same cleanup as a short-lived one (see walFiles).
//
// The adapter depends on details of CometBFT's pinned version, each of which has a test. Its parts are:
//
//   - supervise.go catches up, and starts an instance whenever eligibility.go lets the key vote.
//   - instance.go holds one ballot after another, and ballot.go takes one height to its certificate.
//   - repeat.go slows the repeats of a long ballot, so that busy validators can catch up.
//   - rounds.go defines the one-block chain, comet.go runs it, and proposals.go is its application.
//   - link.go hides lost frames from CometBFT, and gate.go protects it from faulty peers.
//   - signer.go, votelog.go and wal.go keep a key from contradicting itself after a crash.
//
// # Upgrades
//
// Earlier releases used SmartBFT, with which this protocol exchanges no messages. A validator that
// still runs it may hold a certificate that nobody else has seen. The first block of this protocol
// therefore waits until all validators run it and are at the same height; see Engine.Awaited.
// That one height is safe only if no validator conceals such a certificate.
//
// # Failures
//
// A failure of CometBFT or of the vote log ends the current instance, and a new one starts from the
// vote log. After several failures without a new block, the engine stops permanently and calls
// Config.OnFailure. The data directory holds all the state needed to resume, so run the process under
// a supervisor that restarts it. A voting engine interferes with SIGHUP; see Config.OnHangupReset.
package consensus
