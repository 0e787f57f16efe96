package settlement

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
)

// maxWaiting is how many deeds may wait to be sent before Apply waits for them: as many as may be on their way at once.
const maxWaiting = 2048

// Settlement pays for what the log has verified. It is a projection: a runner feeds it, and Run does the rest.
type Settlement struct {
	config        Config
	settlerConfig settle.Config
	storage       storage
	pace          *pacer
	now           func() time.Time
	blocks        Blocks

	wakeSender  chan struct{} // of capacity 1: the sender has something to look at
	wakeReferee chan struct{} // of capacity 1: there is a doubt

	storeMu sync.Mutex // held while the file is written

	mu           sync.Mutex // guards what follows
	settler      *settle.Settler
	header       fileHeader
	inHistory    bool          // records from before the book may still come
	horizon      horizon       // of the ledger, while they do
	stale        bool          // the chain has no block from the time of the book yet, and history waits for one
	dirty        bool          // the file is older than the book
	stored       storeStats    // how the last write went
	inFlight     []*inFlightTx // transactions that are in no block, in order
	gap          bool          // blocks were passed over before the next one
	waitingSince time.Time     // since when deeds wait; zero: none do
	hasCapacity  chan struct{} // closed and replaced when fewer wait
	retry        backoff       // of what the node did not take
	anchor       anchorState
	shortfall    *Poverty
	refusal      *Refused
	lag          time.Duration // how old the last record was when it was heard
	lastErr      error         // the last failure of the node, the disk or a port; nil once that went well
	failed       error         // it ended for good
	resubmits    uint64
	lastLogged   map[string]time.Time // when a matter was last logged
}

// storing is how writing the file went.
type storeStats struct {
	at    time.Time
	took  time.Duration
	bytes int
}

// Open reads the book, or begins one, and holds it against chain, key and log.
func Open(ctx context.Context, c Config) (*Settlement, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(c.File), 0o700); err != nil {
		return nil, fmt.Errorf("settlement: %w", err)
	}
	return open(ctx, c, diskStorage{c.File}, time.Now, threadTime)
}

func open(ctx context.Context, c Config, shelf storage, now func() time.Time, spent func() time.Duration) (*Settlement, error) {
	c = c.withDefaults()
	rules, err := c.settlerConfig()
	if err != nil {
		return nil, err
	}
	s := &Settlement{
		config: c, settlerConfig: rules, storage: shelf, now: now,
		pace:       newPacer(c.Share*float64(runtime.GOMAXPROCS(0)), now, spent),
		wakeSender: make(chan struct{}, 1), wakeReferee: make(chan struct{}, 1), hasCapacity: make(chan struct{}),
		lastLogged: map[string]time.Time{},
	}
	s.anchor.next = now() // the log may be a restored one
	switch b, err := shelf.read(); {
	case errors.Is(err, os.ErrNotExist):
		err = s.createState()
		if err != nil {
			return nil, err
		}
	case err != nil:
		return nil, fmt.Errorf("settlement: %w", err)
	default:
		if err := s.resume(ctx, b); err != nil {
			return nil, err
		}
	}
	s.blocks = c.Ledger.Follow(s.settler.Height() + 1)
	signal(s.wakeSender)
	signal(s.wakeReferee)
	return s, nil
}

// begin makes a new book. It is on disk before anything is heard, so that the log from before it is known for good.
func (s *Settlement) createState() (err error) {
	if s.settler, err = settle.New(s.settlerConfig); err != nil {
		return err
	}
	s.settler.Committed(s.config.Ledger.State().Height(), nil)
	s.header = fileHeader{genesis: s.config.Ledger.Genesis(), sender: [32]byte(s.settlerConfig.Sender), created: s.now()}
	s.inHistory, s.dirty = true, true
	s.anchor.next = s.now() // so that a chain on which nothing else happens has a block from after the book
	if err := s.store(); err != nil {
		return fmt.Errorf("settlement: %w", err)
	}
	return nil
}

// resume goes on with a stored book.
func (s *Settlement) resume(ctx context.Context, b []byte) error {
	t, state, err := decodeFile(b)
	if err != nil {
		return err
	}
	if t.genesis != s.config.Ledger.Genesis() || !bytes.Equal(t.sender[:], s.settlerConfig.Sender) {
		return fmt.Errorf("%w: of another chain or key", ErrForeign)
	}
	if s.settler, err = settle.Decode(s.settlerConfig, state); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err := t.logMark.check(ctx, s.config.Log); err != nil {
		return err
	}
	if err := s.checkNotForgotten(s.config.Ledger.State().Height()); err != nil {
		return err
	}
	s.header, s.inHistory = t, true
	for _, body := range s.settler.Sent() {
		tx, err := newInFlightTx(body)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		tx.stored = true
		s.inFlight = append(s.inFlight, tx)
	}
	s.stored = storeStats{at: s.now(), bytes: len(b)}
	return nil
}

// remembered refuses to go on at a height at which the ledger has forgotten what the book may have had paid.
func (s *Settlement) checkNotForgotten(height uint64) error {
	memory := s.config.Ledger.State().Params().GetEvidenceBlocks()
	if at := s.settler.Height(); height > at && height-at > memory {
		return fmt.Errorf("%w: it ends at block %d, the chain is at %d and remembers %d blocks", ErrForgotten, at, height, memory)
	}
	return nil
}

// check looks for the last record heard where it was.
func (m logMark) check(ctx context.Context, log Log) error {
	if m.last == 0 {
		return nil
	}
	for r, err := range log.ReadAll(ctx, m.before, filter()) {
		if err != nil {
			return fmt.Errorf("settlement: reading the log: %w", err)
		}
		if r.Pos == m.last && r.ID == m.id {
			return nil
		}
		break
	}
	return fmt.Errorf("%w: the log does not hold its last record", ErrForeign)
}

func filter() events.Filter { return events.Filter{Types: settle.Types} }

// Run sends transactions, follows the blocks and asks the referee until ctx ends, and then returns nil, or until the book
// cannot be kept any more: ErrForgotten, or what the blocks end with. From then on Apply fails with that too.
func (s *Settlement) Run(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var all sync.WaitGroup
	all.Go(func() { s.sendLoop(ctx) })
	if s.config.Referee != nil {
		all.Go(func() { s.refereeLoop(ctx) })
	}
	err := s.followLoop(ctx)
	if err != nil {
		s.mu.Lock()
		s.failed = err
		close(s.hasCapacity) // whoever waits for it is told
		s.hasCapacity = make(chan struct{})
		s.mu.Unlock()
	}
	stop(err)
	all.Wait()
	return err
}

// Close stores the book. The runner and Run must have ended.
func (s *Settlement) Close() error {
	s.mu.Lock()
	dirty := s.dirty
	s.mu.Unlock()
	if !dirty {
		return nil
	}
	if err := s.store(); err != nil {
		return fmt.Errorf("settlement: %w", err)
	}
	return nil
}

// store writes the book as it is now. What was sealed before may be signed when it returns nil.
func (s *Settlement) store() error {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	begin, end := s.now(), s.pace.startWork()
	s.mu.Lock()
	state, err := s.settler.Encode()
	var file []byte
	if err == nil {
		file = s.header.encode(state)
	}
	sealed := len(s.inFlight)
	inFile := append([]*inFlightTx(nil), s.inFlight[:sealed]...)
	s.dirty = false
	s.mu.Unlock()
	if err == nil {
		err = s.storage.write(file)
	}
	end()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.dirty, s.lastErr = true, err
		s.retry.failed(s.now())
		return err
	}
	for _, t := range inFile {
		t.stored = true
	}
	s.stored = storeStats{at: s.now(), took: s.now().Sub(begin), bytes: len(file)}
	return nil
}

// backoff is when to try again what failed.
type backoff struct {
	at   time.Time
	wait time.Duration
}

const (
	minBackoff = 250 * time.Millisecond
	maxBackoff = 30 * time.Second
)

func (b *backoff) failed(now time.Time) {
	b.wait = min(max(2*b.wait, minBackoff), maxBackoff)
	b.at = now.Add(b.wait)
}

func (b *backoff) succeeded() { *b = backoff{} }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// loud reports whether a matter was not logged for a minute. It must be called with the lock held.
func (s *Settlement) shouldLog(topic string) bool {
	now := s.now()
	if last, logged := s.lastLogged[topic]; logged && now.Sub(last) < time.Minute {
		return false
	}
	s.lastLogged[topic] = now
	return true
}

// key is the orchestrator's.
func (s *Settlement) key() ed25519.PrivateKey { return s.config.Key }
