package chain

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events/durable"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

type ledgerHash = ledger.Hash

// Errors returned by a Chain.
var (
	ErrConfig   = errors.New("chain: invalid configuration")
	ErrClosed   = errors.New("chain: closed")
	ErrLocked   = durable.ErrLocked
	ErrGenesis  = errors.New("chain: genesis mismatch")
	ErrDamaged  = errors.New("chain: damaged on disk")
	ErrFailed   = errors.New("chain: a disk write failed; reopen the chain")
	ErrNotFound = errors.New("chain: not found")
	ErrPruned   = errors.New("chain: pruned")
	ErrRefused  = errors.New("chain: block refused")
	ErrGap      = errors.New("chain: block does not extend the chain")
	ErrFork     = errors.New("chain: another block is committed at this height")
	ErrTrust    = errors.New("chain: the snapshot is signed by an unknown validator set; a trusted height and hash are required")
)

// Config configures a Chain. A zero number or duration selects the default.
type Config struct {
	Dir     string
	Genesis []byte // Genesis is the encoded genesis. If Dir already has one, Genesis must be empty or match it.

	SnapshotBlocks uint64  // interval between snapshots, in blocks; default 1,000
	Trusted        Trusted // a block whose snapshot may be installed without further proof
	KeepSnapshots  int     // number of snapshots to retain; default 2
	// KeepBlocks is the number of recent blocks to retain, rounded up to whole segments. 0 retains
	// all. Blocks after the oldest snapshot are always retained.
	KeepBlocks   uint64
	SegmentBytes int64         // size at which a new segment is started; default 64 MiB
	CacheBytes   int           // size of the cache of verified transactions; default 64 MiB
	ClockAhead   time.Duration // how far a proposal's time may be ahead of Now; default 5 s

	Attested proof.Attested   // verifies attestations; default proof.Statement.Verify
	Now      func() time.Time // clock for checking proposals; default time.Now
	Log      *slog.Logger     // receives messages for the operator; nil discards them
}

func (c Config) withDefaults() Config {
	if c.SnapshotBlocks == 0 {
		c.SnapshotBlocks = 1000
	}
	if c.KeepSnapshots == 0 {
		c.KeepSnapshots = 2
	}
	if c.Attested == nil {
		c.Attested = proof.Statement.Verify
	}
	if c.SegmentBytes == 0 {
		c.SegmentBytes = 64 << 20
	}
	if c.CacheBytes == 0 {
		c.CacheBytes = 64 << 20
	}
	if c.ClockAhead == 0 {
		c.ClockAhead = 5 * time.Second
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}

// Validate returns an error that wraps ErrConfig if c is invalid.
func (c Config) Validate() error {
	c = c.withDefaults()
	switch {
	case c.Dir == "":
		return fmt.Errorf("%w: no directory is set", ErrConfig)
	case c.KeepSnapshots < 1 || c.KeepSnapshots > 1000:
		return fmt.Errorf("%w: %d snapshots, want 1 to 1000", ErrConfig, c.KeepSnapshots)
	case c.SegmentBytes < 1 || c.SegmentBytes > maxSegment/2:
		return fmt.Errorf("%w: segments of %d bytes, want %d at most", ErrConfig, c.SegmentBytes, maxSegment/2)
	case c.CacheBytes < 1 || c.ClockAhead < 0:
		return fmt.Errorf("%w: CacheBytes and ClockAhead must not be negative", ErrConfig)
	}
	return nil
}

// view is an immutable record of the chain's last block and the state after it. It is unrelated to
// the views of the consensus protocol.
type view struct {
	state    ledger.State
	block    *ledgerv1.CertifiedBlock
	receipts []*ledgerv1.Receipt // nil if the block was installed with a snapshot
	changed  chan struct{}       // closed when the next view is published
}

// Chain is an open chain. Its methods are safe for concurrent use until Close.
type Chain struct {
	cfg          Config
	id           string // chain ID
	genesis      ledgerHash
	genesisBlock *ledgerv1.CertifiedBlock // block 0
	workers      int

	predecessor *ledgerv1.Predecessor // without its entries; nil unless the genesis has one

	lock      *os.File
	segments  *segments
	changes   *changes
	snapshots *snapshots
	verified  *verified
	recent    *recent
	drafts    drafts

	view   atomic.Pointer[view]
	commit sync.Mutex // serialises commits and snapshot installation
	failed error      // guarded by commit; if set, no further writes are allowed

	snapshotRequests chan view     // capacity 1; read by writeSnapshots
	stop             chan struct{} // closed by Close
	closing          sync.Once
	writer           sync.WaitGroup // waits for writeSnapshots
}

// Open opens or creates the chain in cfg.Dir and rebuilds its state.
func Open(cfg Config) (_ *Chain, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open chain: %w", err)
	}
	lock, err := durable.Lock(filepath.Join(cfg.Dir, "lock"))
	if err != nil {
		return nil, fmt.Errorf("open chain: %w", err)
	}
	if err := durable.Sweep(cfg.Dir); err != nil {
		return nil, errors.Join(fmt.Errorf("open chain: %w", err), durable.Unlock(lock))
	}
	c := &Chain{
		cfg: cfg, lock: lock, workers: runtime.GOMAXPROCS(0), verified: newVerified(cfg.CacheBytes, cfg.Attested), recent: newRecent(),
		snapshotRequests: make(chan view, 1), stop: make(chan struct{}),
	}
	if err := c.open(); err != nil {
		if c.segments != nil {
			err = errors.Join(err, c.segments.close())
		}
		if c.changes != nil {
			err = errors.Join(err, c.changes.file.Close())
		}
		return nil, errors.Join(fmt.Errorf("open chain: %w", err), durable.Unlock(lock))
	}
	c.writer.Add(1)
	go c.writeSnapshots()
	c.requestSnapshot() // A crash may have prevented the snapshot for this height.
	return c, nil
}

// readGenesis returns the directory's genesis. In a new directory it first stores the configured
// one.
func (c *Chain) readGenesis() ([]byte, error) {
	path := filepath.Join(c.cfg.Dir, "genesis")
	stored, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if len(c.cfg.Genesis) == 0 {
			return nil, fmt.Errorf("%w: no genesis was given and the directory has none", ErrGenesis)
		}
		if _, _, err := ledger.Genesis(c.cfg.Genesis); err != nil {
			return nil, err
		}
		return c.cfg.Genesis, durable.Replace(path, c.cfg.Genesis)
	case err != nil:
		return nil, err
	case len(c.cfg.Genesis) > 0 && !bytes.Equal(stored, c.cfg.Genesis):
		return nil, fmt.Errorf("%w: the directory has genesis %x, but %x was given", ErrGenesis, sha256.Sum256(stored), sha256.Sum256(c.cfg.Genesis))
	}
	return stored, nil
}

// Close stops the snapshot writer and closes the chain's files. Blocked calls return ErrClosed.
func (c *Chain) Close() error {
	var err error
	c.closing.Do(func() {
		close(c.stop)
		c.writer.Wait()
		c.commit.Lock()
		defer c.commit.Unlock()
		c.failed = ErrClosed
		err = errors.Join(c.segments.close(), c.changes.file.Close(), durable.Unlock(c.lock))
	})
	return err
}
