package node

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/chain"
)

// ErrConfig is wrapped by errors for an invalid Config.
var ErrConfig = errors.New("node: invalid configuration")

// Config configures a Node. A zero number or duration selects the default.
type Config struct {
	// Key is the orchestrator's key. It determines the peer ID and the account, and signs votes if
	// the node is a validator. It is required.
	Key ed25519.PrivateKey
	// Genesis is the encoded genesis. If Dir already has a chain, Genesis must be empty, match
	// it, or name it as its predecessor. In the last case Dir is renamed to Dir-CHAIN, and starts empty.
	Genesis []byte
	// Dir holds the directories chain, votes and download, and the files book (the peer store) and
	// accusations. It is required.
	Dir string
	// VotedFile records that Key has voted. It belongs beside the key and outside Dir, whose loss it reveals. If it
	// is empty, no record is kept.
	VotedFile string
	// VotedMarkers, if not nil, also records that Key has voted. A cluster needs it, because its key outlives the disk
	// that holds VotedFile.
	VotedMarkers Markers

	// Mesh configures the peer-to-peer network. Open overwrites Key, Chain and all Ports except
	// Capacity, and sets Book and Logger if they are empty.
	Mesh mesh.Config

	// Heartbeat is how long to wait for a silent leader; see consensus.Config. The default is 3 s.
	Heartbeat time.Duration
	// FreshLog lets a validator vote, once it has caught up, although its vote log is missing. It is safe
	// only if this key has not voted on the next block; see consensus.Config.
	FreshLog bool
	// Restored reports that the key comes from a backup, so that it may have voted although Dir is empty.
	Restored bool
	// RestoredAt is the time of that restore, or zero if it is unknown. A restore cannot have lost votes on a chain
	// that was created later.
	RestoredAt time.Time
	// SkipUpgradeWait lets a validator vote after an upgrade although others are absent; see consensus.Config.
	SkipUpgradeWait bool

	// Trusted identifies a block that the operator trusts. The node may start from a snapshot of
	// that block.
	Trusted chain.Trusted
	// SnapshotBlocks is the interval between snapshots, in blocks. The default is 1,000.
	SnapshotBlocks uint64
	// KeepBlocks is the number of recent blocks to retain, rounded up to whole segments. 0 retains
	// all.
	KeepBlocks uint64
	// SegmentBytes is the size at which a new block segment is started. The default is 64 MiB.
	SegmentBytes int64
	// SnapshotBehind is the lag, in blocks, from which the node syncs from a snapshot even though
	// the blocks are available. The default is 10,000.
	SnapshotBehind uint64

	// Attested verifies result attestations. The default is proof.Statement.Verify.
	Attested proof.Attested

	// Meet is how long to wait at startup for a peer that reports the chain's height. The default
	// is 3 s. Open waits at most twice as long; catching up then continues in the background.
	Meet time.Duration
	// Waiting limits the number of uncommitted transactions submitted to this node. The default is
	// 20,000. Any sender other than the node itself may use a tenth of it.
	Waiting int

	// OnHangupReset must subscribe to SIGHUP again, if the program handles that signal; see consensus.Config.
	OnHangupReset func()

	// Logger receives messages for the operator. The default is slog.Default().
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.Heartbeat == 0 {
		c.Heartbeat = 3 * time.Second
	}
	if c.Meet == 0 {
		c.Meet = 3 * time.Second
	}
	if c.Waiting == 0 {
		c.Waiting = 20_000
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c
}

// Validate returns an error that wraps ErrConfig if c is invalid. Fields that are passed to other
// packages are validated by them.
func (c Config) Validate() error {
	c = c.withDefaults()
	switch {
	case len(c.Key) != ed25519.PrivateKeySize:
		return fmt.Errorf("%w: the private key has %d bytes, want 64", ErrConfig, len(c.Key))
	case c.Dir == "":
		return fmt.Errorf("%w: no directory is set", ErrConfig)
	case c.Heartbeat < 100*time.Millisecond || c.Heartbeat > time.Minute:
		return fmt.Errorf("%w: heartbeat of %s, want 100 ms to 1 min", ErrConfig, c.Heartbeat)
	case c.Meet < 0 || c.Meet > time.Hour:
		return fmt.Errorf("%w: the timeout for finding peers is %s, want 0 to 1 h", ErrConfig, c.Meet)
	case c.Waiting < 10 || c.Waiting > 1<<20:
		return fmt.Errorf("%w: the limit on pending transactions is %d, want 10 to %d", ErrConfig, c.Waiting, 1<<20)
	}
	return nil
}
