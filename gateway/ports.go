package gateway

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Orchestrator is the gateway's interface to the actor host and the dispatcher.
//
// Do returns, and Tell calls done, only after the command's events are durable. Tell, the function passed to Observe,
// and the Worker methods MUST NOT block. The Worker methods are called with a worker's lock held, and MUST NOT call the
// gateway. The same applies to Tell for every command but ReturnResult, except that it may call done. Commands to one
// entity are decided in the order in which they were sent.
type Orchestrator interface {
	Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (reply any, err error)
	Tell(to actors.Address, cmd *eventv1.Command, done func(reply any, err error))
	Observe(fn func(to actors.Address, facts []events.Fact)) (stop func())
	WorkerReady(w dispatch.Worker)
	WorkerCredits(key []byte, credits uint32)
	WorkerDrain(key []byte, on bool)
	WorkerGone(key []byte)
}

// transferObserver is an optional extension of Orchestrator, with the rules of its Worker methods.
type transferObserver interface {
	// WorkerTransferred receives the measured throughput to a worker, which is 0 if unknown, and whether
	// an unfinished transfer is making progress.
	WorkerTransferred(key []byte, bytesPerSecond uint64, moving bool)
}

// creditObserver is an optional extension of Orchestrator, with the rules of its Worker methods.
type creditObserver interface {
	// WorkerWithheld receives the reason for which the gateway gives a worker no credits, or "" if it has none.
	WorkerWithheld(key []byte, reason string)
}

// demandSource is an optional extension of Orchestrator. Without it, benchmarks do not yield to waiting work.
type demandSource interface {
	DemandFor(ctx context.Context, w dispatch.Worker) (dispatch.Demand, error)
}

// weightUser is an optional extension of Orchestrator.
type weightUser interface {
	// UsesWeights reports whether the throughput of networks should be measured. It MUST NOT block.
	UsesWeights() bool
}

// Blobs is the gateway's interface to the blob store.
type Blobs interface {
	// Put stores a blob. It MUST make the blob durable no later than any event that is appended
	// after Put returns, and it MUST NOT retain data.
	Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error)
	// Get returns a blob. The caller does not modify it.
	Get(ctx context.Context, sum [32]byte) ([]byte, error)
}

// hashedBlobs is an optional extension of Blobs that saves hashing a result a second time.
type hashedBlobs interface {
	// PutBlob is like Blobs.Put.
	PutBlob(ctx context.Context, content events.Blob) (*eventv1.BlobRef, error)
}

// sizedBlobs is an optional extension of Blobs that looks a blob up without reading it.
type sizedBlobs interface {
	// Size MUST return events.ErrNotFound for a blob that is missing or known to be damaged.
	Size(ctx context.Context, sum [32]byte) (int64, error)
}

// streamedBlobs is an optional extension of Blobs. Without it, inputs are sent from memory even if that exceeds
// Config.MaxBytesInFlight.
type streamedBlobs interface {
	sizedBlobs
	// Open returns a blob and its size. If the blob is damaged, the reader MUST fail before it returns the last byte.
	Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error)
}

// blockBlobs is an optional extension of Blobs. Without it, no content is transferred in blocks. Its methods are those
// of the same names in package blobs, for the upload with the given scope and content. They MUST return the errors of
// package blocks.
type blockBlobs interface {
	streamedBlobs
	MissingBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) ([]uint32, error)
	LacksBlock(ctx context.Context, scope string, content *eventv1.BlobRef, index uint32) (bool, error)
	PutBlock(ctx context.Context, scope string, content *eventv1.BlobRef, index uint32, coded []byte) error
	JoinBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) error
	DropBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) error
}

// packedBlobs is an optional extension of Blobs for a store that writes small blobs in batches.
type packedBlobs interface {
	// Packs reports whether the store does so now. A Put of a small blob then takes milliseconds.
	Packs() bool
	// PutBatched is like Blobs.Put, but waits briefly for other blobs.
	PutBatched(ctx context.Context, content events.Blob) (*eventv1.BlobRef, error)
}

// Challenge is a benchmark task whose correct answer is known.
type Challenge struct {
	Nonce  []byte   // 1 to 64 bytes, unique to this challenge
	Module [32]byte // hash of the module's blob
	Input  []byte   // at most 64 KiB
	Digest [32]byte // SHA-256 of the correct output
	// Holds, if set, reports whether an output is correct. It is used instead of Digest.
	Holds     func(output []byte) bool
	FuelLimit uint64
	Fuel      uint64 // fuel that the run consumes
	Work      uint64 // floating-point operations, bytes filled, or GPU operations, depending on the kind
}

// Challenges is a source of challenges.
type Challenges interface {
	// Take returns a challenge of the given kind and size, as specified by admission.Plan. For a
	// GPU challenge, size is the side length of the matrices, from challenge.NextSide. Take MUST
	// NOT return the same challenge twice. It may block while a challenge is generated.
	Take(ctx context.Context, kind eventv1.ChallengeKind, size uint64) (Challenge, error)
}

// Deps holds a gateway's dependencies. Orchestrator, Blobs, Challenges and Admission are required.
type Deps struct {
	Orchestrator Orchestrator
	Blobs        Blobs
	Challenges   Challenges
	// Verifiers maps proof systems to their verifiers. The default has Freivalds and Groth16 from
	// actors/verification/proof. If a job requires a system that is missing here, its results are rejected.
	Verifiers map[eventv1.ProofSystem]proof.Verifier
	// Attested verifies attestations. Default: proof.Statement.Verify.
	Attested proof.Attested
	// Admission returns the part of the deployment's policy that is sent in AdmitWorker commands.
	Admission func() *eventv1.AdmissionPolicy
	// Pools, if set, holds the deployment's pools. Without it, no worker is a member of any.
	Pools *pools.Directory
	// RequireInvitation, if set, reports whether workers must be members of a pool. Call
	// Gateway.ReviewMemberships when that has become true.
	RequireInvitation func() bool
	// MinWorkerVersion, if set, returns the oldest version that a worker may have, or "". Call
	// Gateway.ReviewMemberships when that has risen.
	MinWorkerVersion func() string
	// Progress, if set, is called for each task_progress message. It MUST NOT block.
	Progress func(worker []byte, job string, slot, permille uint32)
	// Paused, if set, reports on pauses of this process, such as being stopped or running on a
	// suspended or overloaded machine. woke is the time at which the last pause ended. forgiven is
	// the end of the grace period that follows a pause or an outage of the log; until then, workers
	// are not blamed for missed deadlines. Zero times mean that there was no pause.
	Paused func() (woke, forgiven time.Time)
	// Elsewhere, if set, ends the session that a worker had at another member of the cluster, by
	// calling that member's Gateway.Yield, and returns the tasks that this gateway takes over. It
	// is called for every new session, even if the worker holds no tasks. It MUST return when ctx
	// is done. Nil means that there are no other members.
	Elsewhere func(ctx context.Context, worker, session []byte, held []uint64) []actors.Task
	// Doors, if set, returns the WebSocket URLs of the other members' gateways. It MUST NOT block.
	Doors func() []string
	// Events, if set, is the event log, from which the gateway answers requests for lost receipts. Its reads MUST
	// yield only durable events.
	Events logread.StreamReader
	// PaidBeforeRestore, if set, returns those of the jobs that the ledger may have settled in a part of the log that
	// a restore has lost. A result gets a receipt without a request only after a call has succeeded and omitted its job.
	// Earlier releases make no requests, and would take the receipt and the old settlement for a proof of cheating.
	// A failure withholds the receipts of all the jobs until a later call succeeds. It MUST return when ctx is done.
	PaidBeforeRestore func(ctx context.Context, jobs []string) (paid []string, err error)
	// SpareDisk, if set, returns the number of bytes that can be written to Config.TempDir without harm. Temporary files
	// take at most half of them.
	SpareDisk func() int64
	// Log defaults to slog.Default.
	Log *slog.Logger
}
