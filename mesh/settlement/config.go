package settlement

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events/logread"
)

// Errors returned by this package.
var (
	ErrConfig    = errors.New("invalid settlement configuration")
	ErrDamaged   = errors.New("settlement state file is damaged")
	ErrForeign   = errors.New("settlement state file belongs to another installation")
	ErrForgotten = errors.New("settlement state is older than the ledger's settlement records")
	ErrRebuild   = errors.New("settlement cannot be rebuilt, because it would pay again; to start over, remove its state file while the process is stopped")
	ErrAnchor    = errors.New("log contradicts its anchor on the ledger")
)

// These are the defaults of Config.Share. A job in a range costs only the reading of its events, and the
// share lets settlement keep up with any load. A job that is paid alone also costs every node of the
// ledger ten times as much, so the share limits their rate.
const (
	defaultRangeShare = 0.25
	defaultJobShare   = 0.03
)

// minKeepVerdicts is the least Config.KeepVerdicts.
const minKeepVerdicts = 64 << 20

// Config configures a Settlement. A zero number or duration selects the default.
type Config struct {
	Key    ed25519.PrivateKey // the orchestrator's key, whose account pays
	Ledger Ledger
	Log    Log    // the event log that is settled
	File   string // path of the state file
	// LogCopied reports that Log is a copy of an earlier log, whose positions the file may hold.
	LogCopied bool
	// Owns MUST be set if the runner withholds records of Log from Apply. It returns false for their streams.
	Owns func(stream string) bool
	// Streams reads the streams of Log. If it is nil, Acknowledge has no effect.
	Streams logread.StreamReader

	Prices settle.Schedule
	// Ahead opens an escrow when a job is submitted, so that workers can see that it is funded.
	// Otherwise escrow and payment are in one transaction.
	Ahead bool
	// Life is the number of blocks for which a transaction is valid. It must not exceed the chain's
	// window_blocks. The default is 100, or window_blocks if that is less.
	Life uint64
	// Since is a cutoff: events recorded before it are not settled, unless the ledger's set of resolved
	// results is complete.
	Since time.Time

	// AwaitsBlock, if set, reports whether the node needs a new block before it can vote. Settlement then
	// submits a transaction each minute.
	AwaitsBlock func() bool

	Referee     Referee       // if nil, slashes that need the referee's confirmation are never sent
	RefereeTime time.Duration // timeout for recomputing one job; default 10 min

	// Checkpoint returns the newest checkpoint of the event log, signed by Key. Settlement
	// periodically records it on the ledger, which is called anchoring. If Checkpoint is nil, the
	// log is not anchored.
	Checkpoint func() ([]byte, error)
	// Hold verifies the log against the size and root anchored on the ledger. It MUST return an
	// error unless the log had this root at this size, and SHOULD then prevent further checkpoints
	// from being signed. It is required if Checkpoint is set.
	Hold        func(size uint64, root [32]byte) error
	AnchorEvery time.Duration // interval between anchors; default 30 s

	// Share is the fraction of the CPUs (GOMAXPROCS) that settlement may use, at most 1. It does
	// not include the node's work on a transaction after Submit returns. The default is 0.25 while jobs
	// are paid in ranges, and otherwise 0.03.
	Share float64
	// KeepVerdicts is the disk space in bytes for the verdicts of the latest ranges. The default is 1 GiB.
	// Those of unpaid ranges and of the last 15 minutes are kept even if they exceed it, and an error is logged.
	KeepVerdicts int64
	// VerdictAge, if it is not 0, is the time after their payment at which verdicts are removed although there is space
	// for them. They stay for 15 minutes all the same.
	VerdictAge time.Duration

	// Linger is how long a payment or other ledger operation waits for others to share its
	// transaction. The default is 1 s.
	Linger time.Duration
	// Resubmit is the delay before an uncommitted transaction is submitted again. It doubles with
	// each attempt, up to eight times its value. The default is 10 s.
	Resubmit time.Duration
	// SaveEvery is how long changes may remain unsaved while no transaction is signed. The default
	// is 30 s.
	SaveEvery time.Duration

	Logger *slog.Logger // default slog.Default()
}

// Validate returns an error that wraps ErrConfig if c is invalid.
func (c Config) Validate() error {
	switch {
	case len(c.Key) != ed25519.PrivateKeySize:
		return fmt.Errorf("%w: the private key has %d bytes, want 64", ErrConfig, len(c.Key))
	case c.Ledger == nil || c.Log == nil:
		return fmt.Errorf("%w: Ledger and Log are required", ErrConfig)
	case c.Checkpoint != nil && c.Hold == nil:
		return fmt.Errorf("%w: Hold is required when Checkpoint is set", ErrConfig)
	case c.File == "":
		return fmt.Errorf("%w: the path of the state file is empty", ErrConfig)
	case !(c.Share >= 0 && c.Share <= 1):
		return fmt.Errorf("%w: CPU share is %g, want 0 to 1", ErrConfig, c.Share)
	case c.KeepVerdicts != 0 && c.KeepVerdicts < minKeepVerdicts:
		return fmt.Errorf("%w: the space for verdicts is %d bytes, want at least 64 MiB", ErrConfig, c.KeepVerdicts)
	case c.RefereeTime < 0 || c.AnchorEvery < 0 || c.Linger < 0 || c.Resubmit < 0 || c.SaveEvery < 0 || c.VerdictAge < 0:
		return fmt.Errorf("%w: durations must not be negative", ErrConfig)
	}
	return nil
}

func (c Config) withDefaults() Config {
	setDefault := func(d *time.Duration, usual time.Duration) {
		if *d == 0 {
			*d = usual
		}
	}
	setDefault(&c.RefereeTime, 10*time.Minute)
	setDefault(&c.AnchorEvery, 30*time.Second)
	setDefault(&c.Linger, time.Second)
	setDefault(&c.Resubmit, 10*time.Second)
	setDefault(&c.SaveEvery, 30*time.Second)
	if c.KeepVerdicts == 0 {
		c.KeepVerdicts = 1 << 30
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c
}

// settlerConfig derives the settler's configuration from c and the chain's parameters.
func (c Config) settlerConfig() (settle.Config, error) {
	state := c.Ledger.State()
	p := state.Params()
	life := c.Life
	if life == 0 {
		life = min(100, p.WindowBlocks)
	}
	if life > p.WindowBlocks {
		return settle.Config{}, fmt.Errorf("%w: transaction lifetime is %d blocks, but the chain allows at most %d", ErrConfig, life, p.WindowBlocks)
	}
	rules := settle.Config{
		Chain: state.Chain(), Sender: c.Key.Public().(ed25519.PublicKey), Prices: c.Prices, Ahead: c.Ahead,
		BonusPpm: p.StakeBonusPpm, SlashOnQuorum: p.SlashOnQuorum, Life: life,
	}
	rules.Settled = func(job string) bool { return c.Ledger.State().Settled(rules.Sender, job) != nil }
	rules.Escrow = func(job string) uint64 {
		state := c.Ledger.State()
		if state.Supply().GetEscrows() == 0 {
			return 0
		}
		return state.Escrow(rules.Sender, job).GetAmount()
	}
	if err := rules.Validate(); err != nil {
		return settle.Config{}, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return rules, nil
}
