// Package sample implements the referee's checks of a pipeline. [Run] is the part of a pipeline's
// state that says which workers each result depends on. [Planner] chooses what the referee checks,
// what other workers compute again, and when a stage may complete. Neither has a clock or a random
// source of its own.
//
// # The bound
//
// A draw puts the N chunks of a stage in a random order, by a secret key. The sample is the longest
// beginning of that order which the referee has computed. A chunk that takes long therefore ends the
// sample, and cannot be left out of it. A draw becomes void as soon as the referee finds a wrong
// result or one of the pipeline's workers is caught. A stage can complete only with a draw that is
// not void.
//
// While a draw is valid, nothing that is sent to workers depends on its key. Consider the execution
// in which the referee confirms every result. It equals the real one until the draw becomes void, and
// in it the final set of W wrong chunks is independent of the order. The first n chunks miss that set
// with the probability P(W, n) = C(N-W, n) / C(N, n).
//
// After n checks, the statement is that fewer than B(n) chunks are wrong, where B(n) is the least W
// with P(W, n) <= risk. Let m be the least n with P(W, n) <= risk for the true W. The statement is
// false only if n >= m, and then the first m chunks have all missed the set. That is a single event,
// whose probability is at most risk, however n was chosen. Workers may thus influence when the
// sampling stops.
//
// The referee may compute a chunk before its outcome arrives, and compares the two then. A rank depends
// only on the key and the chunk's number, and the sample is determined when the stage closes. Chunks that
// the client adds meanwhile thus take their places in the same order, provided that the client does not know it.
// A failed chunk is drawn like any other, and is wrong if the referee gets an output.
//
// The first draw of a pipeline has a risk of 4.5%, and draw d after it 0.5% / (d (d-1)). The sum over
// all draws of all stages is less than 5%.
//
// The argument assumes that the referee computes correctly, and that workers can read neither the
// key nor the log, which shows the checks that have been made. A restore can reopen a stage whose key
// is public, so the secret MUST change with every restore. The planner then lacks the key of the open
// draw, and makes a new one.
//
// The argument neglects three indirect signals. Checks delay the referee's other rulings, they add to
// the public size of the log, and one that confirms a chunk can lead to the quarantine of a worker
// that was outvoted there.
//
// # The wait
//
// Without a requested bound, a run waits for the referee after its last result for a twentieth of its
// time, but at least two seconds. It also waits for the first check if the referee begins it within ten
// seconds, and until it is ten seconds old for a second check if one gives no bound.
//
// The stages of a pipeline share both times, but the referee always has two seconds to begin a first
// check. A check that is queued again for over a minute counts as not begun until it continues. After
// a catch, each draw has the first of the times to itself. A recheck waits for a sample as large as
// the one that it replaces. No wait affects the proof above, or the replay of a log: the pipeline
// records the checks and the closing of the sample, and never consults the planner.
//
// # Deferred checks
//
// If the last stage waits for a first check that needs two hours more, judging by its progress, the pipeline records
// that, and clients may take the outputs unchecked. It keeps running, so its checks, corrections and statement are those
// of any other pipeline. The one difference is that it then waits for a first check even if that is queued for long.
// The estimate hints at the chunk that was drawn, but only once all outcomes are fixed.
//
// This package is not offered to other programs, and may change in any release.
package sample
