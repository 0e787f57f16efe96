// Package receipts stores the receipts that orchestrators sign for a worker, so that the worker can
// later prove how its results were handled.
//
// A stored receipt survives a crash of the process immediately, and a power failure after one
// second. Reading skips data that a crash has torn.
//
// No orchestrator can fill the disk or evict another's receipts: each has its own directory of
// limited size, and the number of directories is limited too. An orchestrator can evict its own
// oldest receipts by signing very many new ones.
//
// An orchestrator's directory also holds the verdicts that show its short payments, within a limit of the
// same size.
//
// The package does not verify signatures. The agent verifies them before a receipt is stored, and
// any code that uses a stored receipt verifies them again.
package receipts
