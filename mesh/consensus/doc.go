// Package consensus orders transactions into blocks, on which a quorum of mutually distrusting
// validators agrees.
//
// As long as at most f = (n-1)/3 of the n validators are Byzantine, it guarantees that:
//
//   - no two honest validators commit different blocks at the same height;
//   - every block is delivered once and in order, with a certificate that actors/ledger/light can
//     verify on its own;
//   - a transaction that an honest validator accepted is eventually included in a block.
//
// The last guarantee has one known exception. If a leader sends different blocks for one height, and
// half of the validators prepare one of them, the library's view change cannot decide between them.
//
// Each key has one vote. With n = 3, one crash is tolerated but no Byzantine validator. With more
// than f Byzantine validators, nothing is guaranteed. Transactions are opaque here; the Application
// interprets them.
//
// The protocol is implemented by SmartBFT ("the library"), with one leader that stays until it
// fails. This package adds the parts that the library lacks:
//
//   - filter.go drops and delays incoming messages. The library must not lose messages that arrive
//     early during a view change or while it catches up, and a faulty validator must not be able to
//     make it panic.
//   - retransmit.go resends the messages about a block until the block is final, because messages
//     may be lost.
//   - feed.go offers pending transactions to the library: immediately on the leader, and after a
//     delay on followers.
//   - votes.go defines the votes in commit messages, which are signed with seal.SignVote, and
//     reports two conflicting votes as evidence.
//   - supervise.go catches up before starting the library, restarts it when it lags or fails or
//     when the validator set changes, and runs as an observer when the node may not vote.
//   - deadlock.go detects the library's deadlocks, and stops the library in those states.
//
// A deliberate panic of the library ends only the calling goroutine and the current instance of the
// library, not the process. A new instance starts from the vote log. After several failures without
// a new block, the engine stops permanently and calls Config.OnFailure. A runtime error in one of
// the library's goroutines cannot be recovered and ends the process. The data directory holds all
// the state needed to resume, so run the process under a supervisor that restarts it.
package consensus
