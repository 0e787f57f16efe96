package consensus

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"time"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Protocol limits that apply to every block, regardless of its proposer. Operators may configure
// lower ones.
const (
	MaxBatchCount = 2048
	MaxBatchBytes = 2 << 20
	MaxTxBytes    = 64 << 10
)

// ErrConfig reports an invalid Config.
var ErrConfig = errors.New("invalid configuration")

// Config configures an Engine. A numeric field that is zero selects its default.
type Config struct {
	Chain string             // chain ID, 1 to 32 characters
	Key   ed25519.PrivateKey // signs votes; the chain decides whether it is a validator's
	// directory of the vote log (the write-ahead log of signed messages); keep it as long as Key is
	// used
	Dir string

	Application Application
	Transport   Transport // closed by Engine.Close
	Puller      Puller

	BatchCount    int           // transactions per block; default 500, at most MaxBatchCount
	BatchBytes    int           // transaction bytes per block; default 512 KiB, at most MaxBatchBytes
	BatchInterval time.Duration // how long the leader waits to fill a block; default 50 ms
	TxBytes       int           // largest transaction in bytes; default 64 KiB
	PoolSize      int           // limit on pending transactions; default 20,000

	// Heartbeat is about how long the validators need to replace a silent leader. The default is
	// 3 s. Use 2 s for dedicated hosts at one site, and 5 s or more for shared or distant hosts. The
	// protocol's timeouts are derived from it.
	Heartbeat time.Duration
	// Tick sets how often the gossip between validators looks for messages to send, which is ten
	// times per Tick. The default is 100 ms, and it may be at most a tenth of Heartbeat.
	Tick time.Duration

	// FreshLog is the operator's assurance that this key has not voted at the chain's current
	// height, although its vote log is missing. Without it, such a validator only observes until
	// one more block is final.
	FreshLog bool
	// Restored reports that this key's files were restored from a backup. An empty chain then does not show
	// that the key has never voted, so without a vote log and without FreshLog even a sole validator observes.
	Restored bool
	// History is what else is known about the key's votes.
	History History
	// SkipUpgradeWait is the operator's assurance that no absent validator holds a block that the others
	// lack. With it, the first block after an upgrade does not wait for every validator; see Engine.Awaited.
	SkipUpgradeWait bool

	// OnEquivocation receives two conflicting votes of one validator, once per validator and
	// height. It must not block.
	OnEquivocation func(*ledgerv1.VotePair)
	// OnRoundEquivocation is like OnEquivocation for the votes within a round.
	OnRoundEquivocation func(*ledgerv1.RoundVotePair)
	// OnHangupReset is called after the engine has cancelled all of the process's subscriptions to
	// SIGHUP, which it must do regularly while it votes. A program that handles that signal MUST
	// call signal.Notify again in it.
	OnHangupReset func()
	// OnFailure is called once if the engine fails permanently. The engine then neither votes nor
	// follows the chain.
	OnFailure func(error)
	// Log receives messages for the operator. If it is nil, they are discarded.
	Log *slog.Logger
}

func (c Config) withDefaults() Config {
	def := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	def(&c.BatchCount, 500)
	def(&c.BatchBytes, 512<<10)
	def(&c.TxBytes, MaxTxBytes)
	def(&c.PoolSize, 20000)
	if c.BatchInterval == 0 {
		c.BatchInterval = 50 * time.Millisecond
	}
	if c.Heartbeat == 0 {
		c.Heartbeat = 3 * time.Second
	}
	if c.Tick == 0 {
		c.Tick = min(100*time.Millisecond, c.Heartbeat/10)
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

// Validate reports the first value that is missing or out of range.
func (c Config) Validate() error {
	c = c.withDefaults()
	switch {
	case len(c.Chain) == 0 || len(c.Chain) > 32:
		return fmt.Errorf("%w: chain id of %d characters, want 1 to 32", ErrConfig, len(c.Chain))
	case len(c.Key) != ed25519.PrivateKeySize:
		return fmt.Errorf("%w: Key must be an ed25519 private key", ErrConfig)
	case c.Dir == "":
		return fmt.Errorf("%w: Dir, the directory of the vote log, is required", ErrConfig)
	case c.Application == nil || c.Transport == nil || c.Puller == nil:
		return fmt.Errorf("%w: Application, Transport and Puller are required", ErrConfig)
	case c.BatchCount < 1 || c.BatchCount > MaxBatchCount:
		return fmt.Errorf("%w: %d transactions per block, want 1 to %d", ErrConfig, c.BatchCount, MaxBatchCount)
	case c.TxBytes < 1 || c.TxBytes > MaxTxBytes:
		return fmt.Errorf("%w: transaction size limit of %d bytes, want 1 to %d", ErrConfig, c.TxBytes, MaxTxBytes)
	case c.BatchBytes < c.TxBytes || c.BatchBytes < c.BatchCount || c.BatchBytes > MaxBatchBytes:
		return fmt.Errorf("%w: %d bytes per block, want enough for one transaction and at most %d", ErrConfig, c.BatchBytes, MaxBatchBytes)
	case c.BatchInterval < time.Millisecond || c.BatchInterval > c.Heartbeat/2:
		return fmt.Errorf("%w: block interval of %s, want 1 ms to half the heartbeat", ErrConfig, c.BatchInterval)
	case c.PoolSize < c.BatchCount || c.PoolSize > 1<<20:
		return fmt.Errorf("%w: pool of %d transactions, want enough for one block and at most %d", ErrConfig, c.PoolSize, 1<<20)
	case c.Heartbeat < 100*time.Millisecond || c.Heartbeat > time.Minute:
		return fmt.Errorf("%w: heartbeat of %s, want 100 ms to 1 min", ErrConfig, c.Heartbeat)
	case c.Tick < time.Millisecond || c.Tick > c.Heartbeat/10:
		return fmt.Errorf("%w: tick of %s, want 1 ms to a tenth of the heartbeat", ErrConfig, c.Tick)
	}
	return nil
}
