package operator

import (
	"context"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/netip"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/deleter"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/pools"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// Orchestrator sends commands to entities and observes their facts. A *host.Host implements it.
//
// Do and Tell MUST reply only after the facts of the decision are durable. Tell MUST NOT block; its
// callback runs on one of the host's goroutines. Observe MUST call its function for every append of
// this process, after the append is durable, and in order for each entity.
type Orchestrator interface {
	Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (reply any, err error)
	Tell(to actors.Address, cmd *eventv1.Command, done func(reply any, err error))
	Observe(fn func(to actors.Address, facts []events.Fact)) (stop func())
	Explain(ctx context.Context, job string) ([]string, error)
}

// Log is the part of the event log that the API reads.
type Log interface {
	Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error]
	ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error]
	Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error]
	Head(ctx context.Context) (events.Position, error)
}

// Blobs stores content by its SHA-256 hash. A *blobs.Store implements it.
//
// An event that is appended after Put has returned MUST NOT become durable before the blob. Open
// returns blobs.ErrNotFound for a missing blob.
type Blobs interface {
	Put(ctx context.Context, data []byte) (blobs.Ref, error)
	Open(ctx context.Context, sum [32]byte) (content io.ReadCloser, size int64, err error)
}

// ModuleTrial compiles and runs a module in a sandbox. Trial receives the module before and after
// fuel metering was added, and a test input (canary). It returns a *ModuleRefusal if the module
// must not be admitted. Any other error means that the trial was inconclusive.
type ModuleTrial interface {
	Trial(ctx context.Context, original, rewritten, canary []byte) (TrialResult, error)
}

// A SharedTrial is a [ModuleTrial] that can place shared data before the input. With any other, the
// trial runs without that data.
type SharedTrial interface {
	// TrialWithShared is like Trial. Each call of shared yields the parts of the data, size bytes in all. A
	// part is valid only until the next one is requested.
	TrialWithShared(ctx context.Context, original, rewritten, canary []byte, size uint64, shared func(context.Context) iter.Seq2[[]byte, error]) (TrialResult, error)
}

// TrialResult is the result of a successful trial.
type TrialResult struct {
	Fuel uint64 // fuel used on the test input
}

// ModuleRefusal is the error for a module that failed validation.
type ModuleRefusal struct {
	Code   string // machine-readable reason
	Detail string // human-readable explanation
}

func (r *ModuleRefusal) Error() string {
	return fmt.Sprintf("module refused: %s: %s", r.Code, r.Detail)
}

// Live is the state of a connected worker that the gateway holds in memory and that is not in the
// log.
type Live struct {
	Credits  uint32
	InFlight uint32
}

// Deps are the API's dependencies. All are required unless they are marked as optional.
type Deps struct {
	Orchestrator Orchestrator
	Log          Log
	Blobs        Blobs
	Catalogue    Catalogue
	Trial        ModuleTrial

	// Runtimes registers runtimes on demand. Optional: without it, there are only those of AddRuntime.
	Runtimes RuntimeProvider
	// Tenants looks up the settings of tenants. Optional: without it, the API uses a directory of its own.
	Tenants *tenants.Directory
	// Deleter deletes content. Blobs must then be the store of its gate. Optional: without it,
	// DeletionService returns CodeUnimplemented.
	Deleter *deleter.Deleter
	// CountWatchers is the method of host.Host. It is needed if Orchestrator reports only the verdicts that are watched.
	CountWatchers func(job string, n int)
	// ContentUser takes the place of the method User of the deleter's index. Optional.
	ContentUser func(ctx context.Context, sum [32]byte, tenants []string) (string, error)
	// Quotas enforces the quotas of tenants and knows their usage. Its Settings must be Tenants. Optional: without it, no
	// quota applies, and TenantService can only change settings.
	Quotas *tenants.Quotas
	// Counts provides the totals for list requests that ask for them. Optional: without it,
	// responses have no totals.
	Counts Counts
	// Status returns the process's version, node name, key and counters. Optional.
	Status func(ctx context.Context) (*operatorv1.GetStatusResponse, error)
	// Restore identifies the log's last restore from a backup. It is empty if there was none.
	Restore string
	// Rules returns the rules version that is in force, which is lower than actors.Rules while a
	// cluster is being upgraded. Optional: the default is actors.Rules.
	Rules func() uint32
	// LargeStates reports whether the segments of new work may have states that need blocks. Optional: the default is that
	// they may not.
	LargeStates func(ctx context.Context) bool
	// Referees is the number of trusted workers that may compute for the referee. Optional.
	Referees int
	// Caught is like host.Config.Caught. If it is nil, completed pipelines and verdicts are not marked.
	Caught func(ctx context.Context, after events.Position, current bool) ([][]byte, events.Position, error)
	// Prover proves that the records in an audit bundle (the evidence file for one verdict) are
	// covered by a signed checkpoint of the log. Optional: without it, bundles state that they have
	// no checkpoint.
	Prover audit.Prover
	// Live returns the in-memory state of a connected worker, or false if it is not connected.
	// Optional.
	Live func(key []byte) (Live, bool)
	// TaskReports returns the reports that the gateways of all members hold for a job or a pipeline, in any order. The
	// API may modify them. Optional.
	TaskReports func(context.Context, *operatorv1.GetTaskReportsRequest) []*operatorv1.TaskReport
	// Public reports whether a blob other than an admitted module may be fetched without a token,
	// as the benchmark modules may. Optional.
	Public func(sum [32]byte) bool
	// PublicModule reports whether an admitted module may be fetched without a token or a ticket.
	// Optional: the default is that all may.
	PublicModule func(ctx context.Context, sum [32]byte) bool
	// Pools holds the deployment's pools. Optional: without it, no pool can be created or used.
	Pools *pools.Directory
	// Ticket reports whether a ticket authorises a download of the blob. Workers receive tickets
	// with their tasks. Optional.
	Ticket func(sum [32]byte, ticket string) bool
	// MirrorTicket is like Ticket, for downloads by mirrors, which may cache the blob. Optional.
	MirrorTicket func(sum [32]byte, ticket string) bool
	// Ledger is the ledger that is shared with other orchestrators. Optional: without it,
	// LedgerService returns CodeUnimplemented.
	Ledger Ledger
	// Mesh returns this orchestrator's peers. Optional: without it, MeshService returns
	// CodeUnimplemented.
	Mesh func(ctx context.Context) (*operatorv1.GetMeshResponse, error)
	// Cluster gives access to the processes that share this one's log and work. Optional: without
	// it, ClusterService returns CodeUnimplemented.
	Cluster Cluster
	// Backups returns the implementation of BackupService for a caller, which gets only validated requests.
	// Optional: without it, that service returns ErrNoDataDir.
	Backups func(by string) op.BackupServiceHandler
	// ChainBackup reads the ledger's chain. Optional: without it, ChainBackupService returns CodeUnimplemented.
	ChainBackup op.ChainBackupServiceHandler
	// Verdicts returns the content that VerdictService serves for a hash, or an error that wraps
	// os.ErrNotExist. Optional: without it, that service finds nothing.
	Verdicts func(hash [32]byte) ([]byte, error)
	// SyncStaged makes the small blobs that were stored so far durable. A cluster member needs it,
	// because a client may use an uploaded blob at another member. Optional.
	SyncStaged func(ctx context.Context) error
	// Address returns the IP address or network that identifies an anonymous client. Optional: the
	// default is the connection's remote address.
	Address func(r *http.Request) netip.Prefix
	// Ready returns an error while the process cannot serve requests. Optional.
	Ready func(ctx context.Context) error
	// Expect is called with each payload that was stored for a job. It may retain the payload and
	// MUST NOT block. Optional.
	Expect func(sum [32]byte, input []byte)
}
