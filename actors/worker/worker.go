// Package worker implements the state machine of a worker. It records the worker's identity, its
// claimed hardware profile, its benchmark results (its proof), whether it is admitted, and the
// outcomes of its results.
//
// A worker gets a tier only with a valid proof. If work comes back much slower than the proof
// states, the worker is benchmarked again while it keeps working. A worker whose results the referee
// finds wrong, or that keeps failing, is quarantined for some time. Bans are issued by operators, and
// money is handled by the ledger. Results are counted in batches, so the record lags behind the
// verdicts.
package worker

import (
	"encoding/hex"
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors are the refusals of the worker entity.
var (
	ErrInvalid       = errors.New("malformed worker command")
	ErrNotRegistered = errors.New("worker is not registered")
	ErrBanned        = errors.New("worker is banned")
	ErrNoProfile     = errors.New("worker has not reported a profile")
)

// These are the lengths and length limits of command fields, in bytes.
const (
	SessionSize = 16
	MaxGroup    = 128
	MaxNode     = 128
	MaxReason   = 1024
	MaxNonce    = 64
)

// DefaultProofTTL is how long a worker's benchmark results stay valid, in seconds, if the challenge
// does not specify a time. MaxProofTTL is the upper limit.
const (
	DefaultProofTTL = 24 * 3600
	MaxProofTTL     = 90 * 24 * 3600
)

// State is the state of a worker, derived from its facts. Its messages and slices are shared with
// the log and must not be modified.
type State struct {
	ID    string // the key in hexadecimal
	Key   []byte // ed25519 public key; nil if not registered
	Owner []byte // the owner's public key; nil if there is none

	// These fields describe the latest session.
	Connected bool
	Session   []byte
	Group     string // identity group
	Node      string

	Profile *eventv1.Profile // the hardware that the worker claims
	// Proven holds the latest benchmark results, possibly expired; nil if there are none or they were
	// invalidated.
	Proven     *eventv1.Proven
	Nonce      []byte                     // nonce of the last challenge
	Failure    *eventv1.ChallengeFailed   // the last failed CPU or memory challenge; nil once one passes
	Tier       uint32                     // 0 if not admitted
	Sure       *eventv1.Proven            // the capabilities with which it was admitted; see admission.Sure
	ChunkBytes uint64                     // largest input to offer; 0 if not admitted
	Rejected   *eventv1.AdmissionRejected // the current rejection, if any

	Drained bool
	Banned  bool

	NameHidden bool // public pages omit the display name

	Record    Record
	Speed     Speed
	countedUs int64 // time of the latest batch of results; 0 if unknown
	conduct   conduct

	sinceSnapshot uint64 // number of facts after the latest snapshot, or in total if there is none
}

// Record counts the outcomes of a worker's results. The counters saturate instead of overflowing.
type Record struct {
	Agreed, Contradicted, Rejected, TimedOut, Dropped, Failed uint64
	Fuel                                                      uint64 // fuel used by agreed results
	RingersPassed, RingersFailed                              uint64
	ChecksPassed                                              uint64 // agreed results that the referee confirmed
}

// ConnectReply is the reply to ConnectWorker. It contains the recorded data that the gateway need
// not request or measure again.
type ConnectReply struct {
	Tier       uint32
	Profile    *eventv1.Profile
	Proven     *eventv1.Proven
	ProofValid bool // whether Proven was complete and unexpired at the time of the command
	Drained    bool
}

// AdmitReply is the reply to AdmitWorker, and to a ReportProfile with an implausible profile.
type AdmitReply struct {
	Tier       uint32               // 0 if rejected
	Proven     *eventv1.Proven      // the capabilities that can be relied on; see admission.Sure
	ChunkBytes uint64               // largest input to offer
	Rejection  *admission.Rejection // nil if admitted
}

// Standing is the reply to CheckStanding. It determines how much work the worker receives.
type Standing struct {
	Version    uint64 // of two replies, the one with the higher version is newer
	Drained    bool
	Trusted    bool                       // the worker is not on trial
	Quarantine *eventv1.WorkerQuarantined // nil unless the worker is in quarantine
}

// EntityType defines the worker entity.
var EntityType = actors.EntityType[State]{
	Name:        actors.WorkerType,
	Declaration: declaration,
	Zero:        func(id string) State { return State{ID: id} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: decideV1, 4: decideWithSnapshots},
	Evolve:      Evolve,
	React:       React,
	Done:        Done,
}

// Done reports whether the worker is disconnected.
func Done(s State) bool { return !s.Connected }

// Registered reports whether the worker ever connected.
func (s *State) Registered() bool { return s.Key != nil }

// ProofValid reports whether the worker has benchmark results for both speed and memory that have
// not expired at atUs.
func (s *State) ProofValid(atUs int64) bool {
	return s.Proven.GetMflops() > 0 && s.Proven.GetMemoryBytes() > 0 && atUs < s.Proven.ExpiresUs
}

// hasKey reports whether key is the one from which the worker's ID is derived.
func (s *State) hasKey(key []byte) bool { return hex.EncodeToString(key) == s.ID }
