package dashboard

import (
	"context"
	"io"
	"iter"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Runner keeps the projections up to date. *projections.Runner implements it.
type Runner interface {
	Status() []projections.Status
	// Rebuild returns once the projection has restarted from the beginning of the log.
	Rebuild(ctx context.Context, name string) error
	WaitFor(ctx context.Context, name string, pos events.Position) error
}

// Log is the subset of events.Log that the dashboard uses.
type Log interface {
	Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error]
	ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error]
	Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error]
	Head(ctx context.Context) (events.Position, error)
}

// Blobs opens content by its SHA-256. *blobs.Store implements it. A missing blob is reported as
// blobs.ErrNotFound.
type Blobs interface {
	Open(ctx context.Context, sum [32]byte) (content io.ReadCloser, size int64, err error)
}

// FailedChunks lists a pipeline's failed chunks like the API's ListFailedChunks, but for no particular
// caller, because viewers share the rendering of a live page. The dashboard checks that the viewer
// may see the pipeline, and hides standard error from those who may not see content.
type FailedChunks func(context.Context, *operatorv1.ListFailedChunksRequest) (*operatorv1.ListFailedChunksResponse, error)

// DescribePipeline returns a pipeline like the API's GetPipeline, but for no particular caller; see [FailedChunks].
type DescribePipeline func(ctx context.Context, id string) (*operatorv1.Pipeline, error)

// Access authenticates tokens.
type Access interface {
	// Identify returns the viewer that a token belongs to. It MUST return ErrDenied for an unknown
	// token. Its running time MUST NOT reveal how much of a token was correct, and it MUST be safe
	// for concurrent use.
	Identify(ctx context.Context, token string) (Viewer, error)
}

// Actions executes operators' requests. Each method returns after its change is durable.
//
// The by argument is the viewer's name, which is recorded with the change. An error that the
// operator should read MUST be a *Refusal, and a missing object is reported as ErrNotFound. Any
// other error is shown as an internal error.
type Actions interface {
	WorkerActions
	WorkActions
}

// WorkerActions is the set of actions on workers.
type WorkerActions interface {
	DrainWorker(ctx context.Context, by string, key []byte, reason string) error
	BanWorker(ctx context.Context, by string, key []byte, reason string) error
	ReinstateWorker(ctx context.Context, by string, key []byte, reason string) error
}

// WorkActions is the set of actions on jobs and pipelines.
//
// If dry is true, a method writes nothing and reports what it would do.
type WorkActions interface {
	// RequeueJobs opens a new round for each of the given dead letters, and DiscardJobs discards
	// each permanently. Both return one outcome per job, in the same order. The error applies to
	// the whole call.
	RequeueJobs(ctx context.Context, by string, jobs []string, reason string, dry bool) ([]Outcome, error)
	DiscardJobs(ctx context.Context, by string, jobs []string, reason string, dry bool) ([]Outcome, error)
	// EditJob submits an edited copy of a dead letter and discards the original.
	EditJob(ctx context.Context, by, job string, edit JobEdit, reason string, dry bool) (Edited, error)
	CancelJob(ctx context.Context, by, job, reason string) error
	CancelPipeline(ctx context.Context, by, pipeline, reason string) error
	// Submit submits a single chunk as a job, or several chunks as a pipeline. It returns the ID of
	// whichever it created.
	Submit(ctx context.Context, by string, w Work) (job, pipeline string, err error)
}

// Work is a submission from the dashboard's form.
type Work struct {
	Name, Tenant string
	Pool         string   // empty for the tenant's pool, or none
	Module       []byte   // SHA-256 of an admitted module; if empty, Upload is validated and used
	Upload       []byte   // bytes of a module
	Chunks       [][]byte // at least one; none is empty
	Fuel         uint64   // fuel limit per chunk
	MinTier      uint32   // 0 selects the server's default
	MaxFailures  uint32   // number of failed chunks to tolerate
}

// Outcome is the result for one job of a bulk action or its dry run.
type Outcome struct {
	Job     string
	Refusal *Refusal // nil on success
}

// Edited describes the job that replaces an edited dead letter.
type Edited struct {
	ID      string
	Changes []FieldChange
}

// FieldChange describes an edited field of a job's spec.
type FieldChange struct{ Field, Before, After string }

// JobEdit holds the changes to a job's spec. A nil field keeps its value.
type JobEdit struct {
	Module         []byte // SHA-256 of an admitted module
	FuelLimit      *uint64
	MinTier        *uint32
	MinMemoryBytes *uint64
	Priority       *int32
}

// Refusal is an error whose Text is shown to the operator. Code is one of the API's error reasons,
// for example JOB_NOT_DEAD_LETTERED.
type Refusal struct {
	Code string
	Text string
}

func (r *Refusal) Error() string { return r.Text }

// Figures holds the statistics that the orchestrator keeps in memory rather than in the log.
type Figures struct {
	Tiers        []TierFigures // in ascending order of tier
	WaitingSlots int           // slots that have no worker yet
	InFlight     int           // slots that are assigned to workers
	Sessions     int           // worker sessions
	Recovering   int64         // jobs and pipelines that remain to be recovered after startup
	Draining     bool          // whether the process is shutting down
	Warnings     []string      // faults that need an operator, such as an expired certificate
	DiskForecast string        // says when a disk will be full; empty if that is unknown or among the warnings
}

// TierFigures counts the connected workers of one tier.
type TierFigures struct {
	Tier            uint32
	Connected, Idle int
}

// LiveWorker is the current load of a connected worker.
type LiveWorker struct {
	Credits  uint32 // additional tasks that it can accept
	InFlight int    // tasks assigned to it
	Node     string // process that it is connected to; empty for this one
}

// Section is one panel of the diagnostics page. It can hold named values, a table and preformatted
// text. Empty parts are omitted.
type Section struct {
	Title string
	Note  string // optional sentence shown with the title
	Rows  []SectionRow

	Columns []string   // column titles of Table; the suffix "#" marks a numeric column
	Table   [][]string // for example the busiest shards; at most 512 rows are shown
	Text    string     // for example the stack trace of the last panic
}

// SectionRow is a named value. For a configuration value, Origin is its source: flag, environment,
// file or default. For other values it is empty.
type SectionRow struct {
	Name, Value, Origin string
}
