package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Courier delivers attempts to the workers that are connected to this process. Its methods MUST
// NOT block.
type Courier interface {
	// Deliver sends an attempt to its worker. If restored is set, the attempt was delivered before
	// a restart. The courier then waits for the worker to resume it, and takes it away from the
	// worker when the grace period is over.
	Deliver(t actors.Task, restored bool)
	// Recall asks a worker to abandon an attempt.
	Recall(worker []byte, token uint64, reason string)
}

// Blobs is the content-addressed store that the effects of pipelines read and write.
type Blobs interface {
	Get(ctx context.Context, sum [32]byte) ([]byte, error)
	Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error)
}

// DefaultShards is the default number of shards into which the entities are divided. All members of
// a cluster MUST use the same number.
const DefaultShards = 256

// Config configures a host. Log, Rooms and Courier are required. Rooms returns the entity type with
// a given name.
type Config struct {
	Log     events.Log
	Rooms   func(prefix string) (actors.Kind, bool)
	Courier Courier
	Referee Referee // if nil, every request for the referee has the outcome NO_BUDGET
	Blobs   Blobs   // required for pipelines
	// Fence is the same log as Log. Set it if other processes can reach the log and the log
	// supports appends that are conditional on another stream. If it is nil, only the expected
	// revisions separate this process's appends from theirs.
	Fence  events.Atomic
	Node   string // this process's name, which is recorded in every envelope; keep it short
	Logger *slog.Logger

	// Policy returns the deployment's current policy. If it is nil, the built-in policy applies.
	Policy func() *eventv1.Policy
	// RingerKey is the secret that selects the jobs which are issued again to test workers
	// (ringers). The keys that select the verdicts which the referee checks are derived from it
	// too. It must be kept across restarts, and kept secret, because it predicts both selections.
	// If it is empty, there are no ringers, and every verdict of a job with an allowance is
	// checked.
	RingerKey []byte
	// Restores names the log's restores from backups, oldest first, each with a text that no other
	// restore has. The lost part of a log may have revealed selections that are open again, so all
	// selections depend on the last name too.
	Restores []string

	// Agreed returns the IDs of the latest jobs in which the worker's result agreed with the
	// verdict. most limits their number. The referee checks those verdicts again when it has found
	// a wrong result of that worker. If Agreed is nil, there are no such reviews.
	Agreed func(ctx context.Context, worker []byte, most int) ([]string, error)

	// FindVerdicts returns for each key the ID of a job that was verified with it, or "". If current is
	// set, the answer should include the latest verdicts. The job checks a proposal itself, so a wrong or
	// missing one only costs time. If FindVerdicts is nil, no verdict is reused.
	FindVerdicts func(ctx context.Context, keys []job.ReuseKey, current bool) ([]string, error)

	// Distrusted, if set, reports whether a worker is banned, or was caught with a wrong result after the given log
	// position. A verdict that depends on such a worker is not reused. Distrusted must not block, and is as current as
	// the preceding answer of FindVerdicts.
	Distrusted func(worker []byte, since events.Position) bool

	// Caught, if set, lists the workers that were banned, or caught by the referee, in the log after one position and up
	// to the returned one. If current is set, that is at least the log's head at the time of the call. Without Caught,
	// a pipeline distrusts only the workers that its own sample catches.
	Caught func(
		ctx context.Context, after events.Position, current bool,
	) (workers [][]byte, until events.Position, err error)

	// AdmitChunks, if set, waits until the tenant may open some of a pipeline's jobs, and returns how many, counted from
	// the first. The host calls release when it has submitted them. AdmitChunks MUST fail only when ctx ends.
	AdmitChunks func(ctx context.Context, tenant string, jobs []string) (n int, release func(), err error)

	// Written, if set, is called with each appended fact and its position, possibly before the fact
	// is durable. It is used only in the modes that run ahead (see the package comment). The facts of
	// pipelines are left out. It MUST NOT block.
	Written func(events.Position, events.Fact)

	// Paid says that verdicts are paid on a ledger. The ledger requires two signatures or the
	// referee, so no single result is accepted on its own.
	Paid bool

	// Gate is asked before every append. It is required if content can be deleted.
	Gate ContentGate

	Dispatch dispatch.Config

	// Cluster makes the host share the log's work with other processes. If it is nil, the host owns
	// all shards.
	Cluster *Cluster

	// Shards is the number of shards. The default is DefaultShards.
	Shards int
	// EntityMailbox is how many commands may be queued for one entity before callers get ErrBusy. The
	// default is 1,024.
	EntityMailbox int
	// IdleAfter is how long an entity stays in memory without commands. The default is 1 min. A
	// worker entity that is not returning results stays for at most three times CountEvery.
	IdleAfter time.Duration
	// WorkingIdleAfter is how long the entity of a connected worker stays in memory after a result.
	// The default is 1 h, the longest that the default policy lets a task run.
	WorkingIdleAfter time.Duration
	// AppendTimeout is the time after which the outcome of an append counts as unknown. Zero means no
	// limit, which suits embedded logs.
	AppendTimeout time.Duration
	// ReconnectGrace is how long workers have to reconnect after a start with open jobs, before the
	// restored deadlines expire. The default is 15 s.
	ReconnectGrace time.Duration
	// RefereeQueue is how many jobs whose votes did not decide may wait for the referee. The
	// default is 256.
	RefereeQueue int
	// RefereeRuns is how many chunks the referee runs concurrently. The default is 1.
	RefereeRuns int
	// RecoverInFlight is how many jobs are reopened concurrently after a start. The default is 512.
	RecoverInFlight int
	// FlushEvery is how long the outcomes of a pipeline's jobs are batched. The default is 20 ms.
	FlushEvery time.Duration
	// CountEvery is how long updates to workers' records are batched. The default is 2 s.
	CountEvery time.Duration
}

func (c Config) withDefaults() (Config, error) {
	if c.Log == nil || c.Rooms == nil || c.Courier == nil {
		return c, errors.New("host: Log, Rooms and Courier are required")
	}
	if c.Policy == nil {
		builtin := policy.Default()
		c.Policy = func() *eventv1.Policy { return builtin }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	for _, d := range []struct {
		v *int
		n int
	}{
		{v: &c.Shards, n: DefaultShards},
		{v: &c.EntityMailbox, n: 1024},
		{v: &c.RefereeQueue, n: 256},
		{v: &c.RefereeRuns, n: 1},
		{v: &c.RecoverInFlight, n: 512},
	} {
		if *d.v == 0 {
			*d.v = d.n
		}
		if *d.v < 0 {
			return c, fmt.Errorf("host: a limit in the configuration is %d; limits must not be negative", *d.v)
		}
	}
	for _, d := range []struct {
		v *time.Duration
		n time.Duration
	}{
		{v: &c.IdleAfter, n: time.Minute},
		{v: &c.WorkingIdleAfter, n: time.Hour},
		{v: &c.ReconnectGrace, n: 15 * time.Second},
		{v: &c.FlushEvery, n: 20 * time.Millisecond},
		{v: &c.CountEvery, n: 2 * time.Second},
	} {
		if *d.v == 0 {
			*d.v = d.n
		}
	}
	return c, nil
}
