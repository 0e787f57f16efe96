package readmodel

import (
	"errors"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// These are the errors of queries. Each API boundary maps them to its own status codes.
var (
	ErrPage     = errors.New("malformed page cursor")
	ErrNotFound = errors.New("not found, or too old to be kept")
	ErrQuery    = errors.New("query is out of range")
	// ErrRebuilding is returned instead of ErrNotFound while the database is incomplete; see
	// Model.Partial. Lists and counts return the rows that exist so far.
	ErrRebuilding = errors.New("read model is being rebuilt")
	ErrClosed     = errors.New("read model is closed")
)

const (
	// DefaultPage and MaxPage are the default and maximum number of rows in a page.
	DefaultPage = 50
	MaxPage     = 1000
	// MaxFilter is the maximum number of values in one filter.
	MaxFilter = 64
	// CountLimit caps the counts for filters that no stored counter covers, which are computed row
	// by row. Such a count of CountLimit means that many or more.
	CountLimit = 10_000
)

// Page selects part of a list. Lists are ordered newest first, and pagination is stable while rows
// are added and removed: no row is repeated on a later page, and no row that still exists is
// skipped.
type Page struct {
	After string // cursor returned as next by the previous query; empty for the first page
	Limit int    // maximum number of rows, up to MaxPage; 0 means DefaultPage
}

// JobQuery filters the list of jobs. Zero fields do not filter. Jobs are ordered by submission or,
// if Worker is set, by their latest dispatch to that worker.
type JobQuery struct {
	Page
	States []operatorv1.JobState // matches any of these states
	Kinds  []eventv1.JobKind     // matches any of these kinds
	// matches any of these tenants; nil matches all, but an empty non-nil slice matches none
	Tenants  []string
	Pipeline string
	Module   []byte
	Worker   []byte    // matches jobs that were ever dispatched to this worker
	Since    time.Time // matches jobs submitted at or after this time
	Until    time.Time // matches jobs submitted before this time
	// Long makes Model.Jobs return one page with the oldest such jobs of Pipeline. No other filter applies then.
	Long LongChunks
}

// AttemptQuery filters the list of attempts. Zero fields do not filter. Model.Attempts describes
// the order.
type AttemptQuery struct {
	Page
	Job      string
	Worker   []byte
	Outcomes []Outcome // matches any of these outcomes
}

// PipelineQuery filters the list of pipelines. Zero fields do not filter.
type PipelineQuery struct {
	Page
	States  []operatorv1.PipelineState
	Tenants []string // as in JobQuery
	Since   time.Time
	Until   time.Time
}

// WorkerQuery filters the list of workers. Zero fields do not filter.
type WorkerQuery struct {
	Page
	Tiers  []uint32 // matches any of these tiers; 0 matches workers without a tier
	States []WorkerState
	Search string // prefix of the public key in hex
	// CaughtFirst lists the workers that have returned a wrong result before all others. It is
	// ignored if Search is set.
	CaughtFirst bool
}

// DeadLetterQuery filters the list of dead letters. Zero fields do not filter. Jobs are ordered by
// when they were dead-lettered.
type DeadLetterQuery struct {
	Page
	Reasons  []eventv1.DeadLetterReason
	Kinds    []eventv1.JobKind
	Tenants  []string // as in JobQuery
	Pipeline string
	Module   []byte
	Since    time.Time // matches jobs dead-lettered at or after this time
	Until    time.Time // matches jobs dead-lettered before this time
}

// VerdictQuery filters the list of verdicts. Zero fields do not filter. Verdicts are ordered by
// when they were reached.
type VerdictQuery struct {
	Page
	Tenants          []string // as in JobQuery
	OnlyContradicted bool     // matches only verdicts that contradict at least one result
}

// WorkerCount is the number of workers with a given tier and state.
type WorkerCount struct {
	Tier  uint32
	State WorkerState
	N     int64
}

// Totals holds the overall counts. They come from stored counters, so CountLimit does not apply.
type Totals struct {
	Jobs         map[operatorv1.JobState]int64
	Pipelines    map[operatorv1.PipelineState]int64
	Workers      []WorkerCount
	DeadLetters  map[eventv1.DeadLetterReason]int64
	Modules      int64
	Verdicts     int64 // all verdicts ever reached, including those of pruned jobs
	Contradicted int64 // all verdicts ever reached that contradict a result
	Mismatches   int64 // all waves whose results ever disagreed
	// IncompleteBefore is zero unless the model was built after history had been dropped from the log. The three fields
	// above, the throughput and the latencies then lack the dropped work, all of which precedes this time.
	IncompleteBefore time.Time
}
