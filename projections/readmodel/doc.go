// Package readmodel projects the event log into SQLite, to serve lists, lookups and counts of jobs,
// attempts, pipelines, workers, verdicts, dead letters, modules and throughput.
//
// The rows and the log position that they reflect are updated in one transaction, and each query
// sees the rows of a single position. A database that is missing or corrupt, or that belongs to
// another log or an incompatible version, is rebuilt automatically. The log is the only source of
// truth: the database may be deleted at any time, and closed jobs beyond a configured number are
// pruned. So is everything that is dropped from the log (horizon.go).
//
// Records are folded into a batch in memory (batch.go), so that each affected row is written once
// (write.go). Jobs that succeed without incident within one batch are stored in a compact form
// (packed.go). Lists are paginated with cursors along indexes (page.go). schema.go explains the
// tables.
package readmodel
