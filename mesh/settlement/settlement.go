package settlement

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
)

// maxWaiting is the number of queued ledger operations at which Apply blocks. It equals the number
// of payments that can be in flight.
const maxWaiting = 2048

// Settlement pays for the jobs that the log records as verified. It is a projection: a runner
// passes records to Apply, and Run sends the resulting transactions.
type Settlement struct {
	config        Config
	settlerConfig settle.Config
	storage       storage
	pages         pageDir
	verdicts      *verdictDir
	pace          *pacer
	now           func() time.Time
	blocks        Blocks

	wakeSender  chan struct{} // capacity 1; signals new work for sendLoop
	wakeReferee chan struct{} // capacity 1; signals a slash that awaits the referee

	storeMu sync.Mutex // serialises writes of the state file

	mu           sync.Mutex // guards the fields below
	settler      *settle.Settler
	header       fileHeader
	inHistory    bool          // records older than the state file may still arrive
	horizon      horizon       // records before it are skipped while inHistory is true
	stale        bool          // Apply is waiting for a block as recent as the state file; see updateHorizon
	dirty        bool          // there are changes that the file lacks
	stored       storeStats    // describes the last successful write
	inFlight     []*inFlightTx // transactions that are built but not yet in a block, oldest first
	gap          bool          // pruned blocks were skipped, so the next applyBlock must recover their receipts
	waitingSince time.Time     // when the queue became non-empty; zero if it is empty
	hasCapacity  chan struct{} // closed and replaced when the queue is below maxWaiting
	retry        backoff       // delays retries after a failed submit or write
	anchor       anchorState
	shortfall    *Poverty
	refusal      *Refused
	lag          time.Duration // age of the last record when it was processed
	lastErr      error         // last submit or write error; cleared by a successful submit
	failed       error         // the error that ended Run
	pageErr      error         // why the last attempt to release held payments failed
	usedPages    [][32]byte    // pages that are removed once the state file no longer refers to them
	verdictErr   error         // why the last attempt to store verdicts or held payments failed
	gapErr       error         // why the last batch was not applied beyond one of its gaps
	timer        rangeTimer
	droppable    events.Position // the largest Debts.Position so far
	acknowledged acknowledgements
	decisions    blockDecisions // the block that settlementOf has read last
	transfers    transferIndex
	resolved     *ledger.Resolved // the last result of resolvedResults
	opened       time.Time        // since then, no other state has sent payments
	lostResults  bool             // Settler.LostResults has been logged
	lost         chan struct{}    // see Lost
	uncertain    uint64           // the value of Settler.Uncertain that was logged last
	nextPing     time.Time        // the earliest time of the next call of Settler.Ping
	resubmits    uint64
	lastLogged   map[string]time.Time // last log time per topic, for rate limiting
}

// storeStats describes a write of the state file.
type storeStats struct {
	at    time.Time
	took  time.Duration
	bytes int
}

// Open loads the state file and checks that it matches the chain, the key and the log. It creates
// the file if there is none.
func Open(ctx context.Context, c Config) (*Settlement, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(c.File), 0o700); err != nil {
		return nil, fmt.Errorf("settlement: %w", err)
	}
	return open(ctx, c, diskStorage{c.File}, time.Now, threadTime)
}

func open(ctx context.Context, c Config, store storage, now func() time.Time, spent func() time.Duration) (*Settlement, error) {
	c = c.withDefaults()
	rules, err := c.settlerConfig()
	if err != nil {
		return nil, err
	}
	s := &Settlement{
		config: c, settlerConfig: rules, storage: store, now: now,
		pages:        pageDir(c.File + ".held"),
		pace:         newPacer(0, now, spent),
		verdicts:     newVerdictDir(c.File+".verdicts", c.KeepVerdicts, c.VerdictAge),
		acknowledged: acknowledgements{requests: map[string]request{}, jobs: map[string]string{}},
		lost:         make(chan struct{}),
		wakeSender:   make(chan struct{}, 1), wakeReferee: make(chan struct{}, 1), hasCapacity: make(chan struct{}),
		lastLogged: map[string]time.Time{},
	}
	s.settlerConfig.Settlement = s.settlementOf
	s.settlerConfig.Transferred = s.transferred
	s.settlerConfig.Resolved = s.resolvedResults
	s.opened = now()
	s.settlerConfig.Affordable = s.affordable
	s.anchor.next = now() // Verify the anchor at once, because the log may have been restored from a backup.
	switch b, err := store.read(); {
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
	if err := s.fence(ctx); err != nil {
		return nil, err
	}
	if err := s.pages.removeExcept(s.settler.Pages()); err != nil {
		return nil, fmt.Errorf("settlement: %w", err)
	}
	s.setPace()
	s.updateQueueState()
	s.blocks = c.Ledger.Follow(s.settler.Height() + 1)
	signal(s.wakeSender)
	signal(s.wakeReferee)
	return s, nil
}

// createState creates empty state. It writes the state file before any log record is processed, so
// that the creation time is durable. Verdicts from before that time may already have been paid; see
// applyRecord.
func (s *Settlement) createState() error {
	if err := s.resetState(); err != nil {
		return err
	}
	if err := s.store(); err != nil {
		return fmt.Errorf("settlement: %w", err)
	}
	return nil
}

// resetState replaces the state in memory with an empty one. Except during Open, s.storeMu and s.mu must
// be held.
func (s *Settlement) resetState() error {
	settler, err := settle.New(s.settlerConfig)
	if err != nil {
		return err
	}
	settler.Committed(s.config.Ledger.State().Height(), nil)
	s.settler = settler
	s.header = fileHeader{genesis: s.config.Ledger.Genesis(), sender: [32]byte(s.settlerConfig.Sender), created: s.now()}
	s.opened = s.now()
	s.inHistory = true
	s.dirty = true
	s.horizon = horizon{}
	s.inFlight = nil
	s.usedPages = nil
	s.pageErr = nil
	s.gapErr = nil
	s.uncertain = 0
	s.lost = make(chan struct{})
	// An anchor also gives an idle chain the block that updateHorizon waits for, and saves a ping.
	s.anchor = anchorState{next: s.now()}
	s.updateQueueState()
	return nil
}

// resume restores the state from the contents of a state file.
func (s *Settlement) resume(ctx context.Context, b []byte) error {
	t, state, err := decodeFile(b)
	if err != nil {
		return err
	}
	if t.genesis != s.config.Ledger.Genesis() || !bytes.Equal(t.sender[:], s.settlerConfig.Sender) {
		return fmt.Errorf("%w: it was written for another chain or key", ErrForeign)
	}
	if s.settler, err = settle.Decode(s.settlerConfig, state); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	overtaken, err := s.findMark(ctx, &t.logMark)
	if err != nil {
		return err
	}
	// Any later position was reached by skipping records of other types. If the log has been replaced by an
	// older copy, it has other records there.
	s.settler.Relocate(t.logMark.last)
	if err := s.checkNotForgotten(s.config.Ledger.State().Height()); err != nil {
		return err
	}
	if !overtaken {
		if overtaken, err = s.owesDroppedJob(ctx); err != nil {
			return err
		}
	}
	if overtaken {
		s.config.Logger.Warn("the settlement state needs history that was dropped, so the log is read again")
		return s.createState()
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

// findMark verifies the mark of a state file, and moves it if the log was copied. It reports whether the log's horizon has
// passed the mark. Debts prevents that for the current state, so the file is then an old copy or an unfinished rebuild.
func (s *Settlement) findMark(ctx context.Context, m *logMark) (overtaken bool, err error) {
	base, err := s.historyBase(ctx)
	if err != nil {
		return false, err
	}
	switch {
	case s.config.LogCopied:
		*m, err = m.locate(ctx, s.config.Log)
	case m.follows(base):
		err = m.check(ctx, s.config.Log)
	}
	return !m.follows(base), err
}

// checkNotForgotten returns ErrForgotten if, at height, the ledger may have deleted the records of
// payments made since the settler's last block.
func (s *Settlement) checkNotForgotten(height uint64) error {
	state := s.config.Ledger.State()
	if state.Cursor(s.settlerConfig.Sender).GetComplete() {
		return nil
	}
	memory := state.Params().GetEvidenceBlocks()
	if at := s.settler.Height(); height > at && height-at > memory {
		return fmt.Errorf("%w: it ends at block %d, but the chain is at block %d and keeps records for %d blocks", ErrForgotten, at, height, memory)
	}
	return nil
}

// check verifies that the log still has the last processed record at the same position.
func (m logMark) check(ctx context.Context, log Log) error {
	if m.last == 0 {
		return nil
	}
	for r, err := range log.ReadAll(ctx, m.before, events.Filter{}) {
		if errors.Is(err, events.ErrInvalid) { // In this log, the position lies inside a record.
			break
		}
		if err != nil {
			return fmt.Errorf("settlement: reading the log: %w", err)
		}
		if r.Pos == m.last && r.ID == m.id {
			return nil
		}
		if r.Pos >= m.last { // Earlier records are those of other types and applications, which were skipped.
			break
		}
	}
	return fmt.Errorf("%w: the log does not contain the last record that it processed", ErrForeign)
}

func filter() events.Filter { return events.Filter{Types: settle.Types}.WithGaps() }

// Run sends transactions, follows the chain and consults the referee. It returns nil when ctx is
// done. It returns ErrForgotten or the error of the block stream if settlement cannot continue, and
// Apply then fails with the same error.
func (s *Settlement) Run(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var all sync.WaitGroup
	all.Go(func() { s.sendLoop(ctx) })
	all.Go(func() { s.upkeepLoop(ctx) })
	if s.config.Referee != nil {
		all.Go(func() { s.refereeLoop(ctx) })
	}
	err := s.followLoop(ctx)
	if err != nil {
		s.mu.Lock()
		s.failed = err
		close(s.hasCapacity) // Wake a blocked Apply so that it returns the error.
		s.hasCapacity = make(chan struct{})
		s.mu.Unlock()
	}
	stop(err)
	all.Wait()
	return err
}

// Close saves the state. The runner and Run must have stopped.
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

// store writes the state file. Once it returns nil, the transactions that Settler.Seal built before
// the call are durable and may be signed.
func (s *Settlement) store() error {
	_, err := s.storeFile()
	return err
}

// storeFile is like store, and also returns the contents of the file.
func (s *Settlement) storeFile() ([]byte, error) {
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
	usedPages := len(s.usedPages)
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
		return nil, err
	}
	for _, t := range inFile {
		t.stored = true
	}
	s.removeUsedPages(usedPages)
	s.stored = storeStats{at: s.now(), took: s.now().Sub(begin), bytes: len(file)}
	return file, nil
}

// backoff is an exponential backoff. at is the earliest time of the next attempt.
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

// shouldLog limits logging to one message per topic per minute. s.mu must be held.
func (s *Settlement) shouldLog(topic string) bool {
	now := s.now()
	if last, logged := s.lastLogged[topic]; logged && now.Sub(last) < time.Minute {
		return false
	}
	s.lastLogged[topic] = now
	return true
}

// key returns the orchestrator's private key.
func (s *Settlement) key() ed25519.PrivateKey { return s.config.Key }
