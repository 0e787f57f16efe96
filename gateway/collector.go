package gateway

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// This file receives an output in blocks.
//
//	worker                            gateway                           blob store
//	  signed result, block hashes -->   checks the signature
//	                                    announces the result to its slot
//	                              <--   requests a block           <--  the blocks that are missing
//	  block                       -->   compares it with its hash  -->  the job's upload
//	                                    records the result         <--  the joined output has the signed hash
//
// The replicas of a job that list the same hashes share one upload, also across the members of a cluster. They begin at
// different blocks, so each sends only a part, and none waits for another. A worker can add only correct blocks to an
// upload, and so cannot spoil that of others.
//
// The task stays in flight until the output is stored. A worker that withholds a block is thus one that is late.

const (
	// blockWindow is the number of blocks that are requested from a worker, or being stored, at once.
	blockWindow = 4
	// maxFutileRounds is the number of times in a row that a worker sends the missing blocks without any gain.
	maxFutileRounds = 5
	// blockStoreTimeout limits one call of the blob store, which may copy the whole output.
	blockStoreTimeout = 30 * time.Minute
)

var (
	errTaskEnded  = errors.New("the task has ended")
	errNotAwaited = errors.New("the slot does not await the result")
	errNoProgress = errors.New("the orchestrator cannot keep the blocks of the result")
)

// A collector obtains the output of one result. A session has at most one, which ends with it.
type collector struct {
	session *session
	store   blockBlobs
	meta    *workerv1.TaskResult
	stop    context.CancelFunc
	handled chan error // receives the outcome of each requested block; has capacity blockWindow

	// The collector's goroutine sets these fields before its first request.
	task   actors.Task
	scope  string // of the upload
	output *eventv1.BlobRef

	mu sync.Mutex // guards the fields below; may be acquired with the session's lock held
	// open has the blocks whose outcome has not been received from handled. The value tells whether they have arrived.
	open      map[uint32]bool
	receiving bool      // a requested block is arriving
	calls     int       // calls of advance in progress
	activeAt  time.Time // when the last of those ended
}

// collectResult handles a TaskResult whose output comes in blocks. It replaces the session's collector.
func (s *session) collectResult(m *workerv1.TaskResult) (err error) {
	store := s.gw.blockStore()
	if store == nil {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "the result has block_sha256, but this orchestrator accepts no blocks")
	}
	s.work.withTable(func(w *workerEntry) {
		s.watch.stopCollectorLocked()
		w.step(tasktable.Signed{Token: m.GetToken()})
		err = s.replies.checkBacklog()
		if state := w.table.State(m.GetToken()); !state.InFlight() && state != tasktable.Unclaimed {
			return
		}
		ctx, stop := context.WithCancel(s.gw.ctx)
		c := &collector{
			session: s, store: store, meta: m, stop: stop, handled: make(chan error, blockWindow), open: map[uint32]bool{},
		}
		s.watch.collector = c
		s.gw.spawn(func() { c.run(ctx) })
	})
	return err
}

// commitmentOf identifies a result together with its list of blocks. The log has it while the job is open, so it must not
// let a reader compare the result with a guess or with that of another attempt.
func (g *Gateway) commitmentOf(m *workerv1.TaskResult) []byte {
	checksum := proof.Checksum(m.GetStatus(), m.GetFuel(), [32]byte(m.GetOutputSha256()))
	mac := hmac.New(sha256.New, g.cfg.GroupKey)
	fmt.Fprintf(mac, "result %d %x %d %x", m.GetToken(), checksum, m.GetOutputSize(), sha256.Sum256(m.GetBlockSha256()))
	return mac.Sum(nil)
}

// run stores the output, and then passes the result on like any other.
func (c *collector) run(ctx context.Context) {
	defer c.stop()
	s := c.session
	p := &pendingResult{session: s, meta: c.meta, commitment: s.gw.commitmentOf(c.meta)}
	err := c.awaitClaim(ctx)
	if err == nil {
		p.outcome = checkSigned(&c.task, s.key[:], s.gw.cfg.MaxOutput, c.meta, s.gw.deps.Attested)
	}
	if err == nil && p.outcome.reject == 0 {
		p.outcome, err = c.storeOutput(ctx, p.commitment)
	}
	switch {
	case ctx.Err() != nil: // The worker sends the result again, and only the missing blocks are requested then.
		return
	case errors.Is(err, errTaskEnded):
		c.abandon()
		return
	}
	p.receivedAt = time.Now()
	p.output = payload{stored: c.output}
	if fate, _ := s.offerResult(p, tasktable.Result{}); fate != resultAccepted { // The reader notices a backlog.
		return
	}
	if err == nil {
		p.Run()
	} else if !p.giveBack(err) {
		p.postpone(err)
	}
}

// awaitClaim waits until the table knows the result's task.
func (c *collector) awaitClaim(ctx context.Context) error {
	for {
		var known, unclaimed bool
		c.session.work.withTable(func(w *workerEntry) {
			unclaimed = w.table.State(c.meta.GetToken()) == tasktable.Unclaimed
			if _, inFlight := w.table.Task(c.meta.GetToken()); inFlight {
				w.step(tasktable.Signed{Token: c.meta.GetToken()})
				c.task, known = w.table.Task(c.meta.GetToken())
			}
		})
		switch {
		case known:
			return nil
		case !unclaimed:
			return errTaskEnded
		}
		if err := ctxtime.Sleep(ctx, watchInterval); err != nil {
			return err
		}
	}
}

// abandon tells the worker that its task has ended. If the slot has closed, the work may be about to be deleted, so the
// blocks are not left to expire.
func (c *collector) abandon() {
	var closed bool
	c.session.work.withTable(func(w *workerEntry) {
		closed = w.table.State(c.meta.GetToken()) == tasktable.Cancelled
		w.step(tasktable.Signed{Token: c.meta.GetToken()})
	})
	if closed && c.scope != "" {
		_ = c.call(c.session.gw.ctx, func(ctx context.Context) error { return c.store.DropBlocks(ctx, c.scope, c.output) })
	}
}

// storeOutput returns the outcome of the checks that need the output. Only assignment.ErrSecondResult is an error
// for which the worker is to blame.
func (c *collector) storeOutput(ctx context.Context, commitment []byte) (_ checkOutcome, err error) {
	c.scope, err = c.announce(commitment)
	if err != nil {
		return checkOutcome{}, err
	}
	c.output = &eventv1.BlobRef{Sha256: c.meta.GetOutputSha256(), Size: c.meta.GetOutputSize()}
	err = c.fetchAndJoin(ctx)
	if errors.Is(err, blocks.ErrInvalid) || errors.Is(err, blocks.ErrMismatch) {
		return refuseResult(eventv1.RejectReason_REJECT_REASON_CHECKSUM, "%s", err), nil
	}
	var outcome checkOutcome
	if want := c.task.Spec.GetOutput(); err == nil && want.GetDtype() != eventv1.ElementType_ELEMENT_TYPE_UNSPECIFIED {
		err = c.advance(ctx, func(ctx context.Context) error {
			content, _, err := c.store.Open(ctx, [32]byte(c.output.Sha256))
			if err != nil {
				return err
			}
			defer content.Close()
			outcome.violation, err = job.ScanMisfit(want, content, c.output.Size)
			return err
		})
	}
	return outcome, err
}

// announce binds the attempt to its result, and returns the scope of the upload. A job's replicas share that if they list
// the same blocks. During an upgrade, the slot cannot bind them, so each attempt has an upload of its own.
func (c *collector) announce(commitment []byte) (scope string, _ error) {
	t := &c.task
	scope = fmt.Sprintf("result %q %s %x", t.Spec.GetTenant(), t.Job, sha256.Sum256(c.meta.GetBlockSha256()))
	_, err := c.session.gw.commands.execute(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{
		Kind: &eventv1.Command_AnnounceResult{AnnounceResult: &eventv1.AnnounceResult{Token: t.Token, Commitment: commitment}},
	})
	switch {
	case errors.Is(err, assignment.ErrCannotAnnounce):
		return fmt.Sprint(scope, " ", t.Token), nil
	case errors.Is(err, assignment.ErrStaleToken), errors.Is(err, assignment.ErrClosed), errors.Is(err, assignment.ErrDuplicate):
		return "", errNotAwaited
	}
	return scope, err
}

// fetchAndJoin needs another round if the gateway had no space for a block, or if the store has lost one.
func (c *collector) fetchAndJoin(ctx context.Context) error {
	fewest := blocks.Count(c.output.Size) + 1
	for futile := 0; futile < maxFutileRounds; futile++ {
		missing, err := c.listMissing(ctx)
		if err != nil {
			return err
		}
		if len(missing) == 0 {
			err = c.advance(ctx, func(ctx context.Context) error { return c.store.JoinBlocks(ctx, c.scope, c.output) })
			if !errors.Is(err, blocks.ErrIncomplete) {
				return err
			}
			continue
		}
		if len(missing) < fewest {
			fewest = len(missing)
			futile = 0
		}
		if err := c.fetch(ctx, startFor(c.task.Slot, missing)); err != nil {
			return err
		}
	}
	return errNoProgress
}

// startFor orders the missing blocks for a slot. The usual two replicas begin at opposite ends.
func startFor(slot uint32, missing []uint32) []uint32 {
	switch slot {
	case 0:
		return missing
	case 1:
		slices.Reverse(missing)
		return missing
	}
	return rotated(missing)
}

// rotated returns the blocks from a random one on, followed by those before it.
func rotated(missing []uint32) []uint32 {
	at := rand.IntN(max(len(missing), 1))
	return slices.Concat(missing[at:], missing[:at])
}

// listMissing returns the blocks that are neither stored nor open.
func (c *collector) listMissing(ctx context.Context) (missing []uint32, err error) {
	err = c.call(ctx, func(ctx context.Context) (err error) {
		missing, err = c.store.MissingBlocks(ctx, c.scope, c.output)
		return err
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(missing, func(i uint32) bool {
		_, open := c.open[i]
		return open
	}), err
}

// fetch requests the given blocks in order, and waits for them. If it meets those of another replica, it continues
// elsewhere.
func (c *collector) fetch(ctx context.Context, missing []uint32) error {
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	for open := 0; len(missing) > 0 || open > 0; {
		if len(missing) == 0 || open == blockWindow {
			if err := c.awaitBlock(ctx, tick.C); err != nil {
				return err
			}
			open--
			continue
		}
		var lacks bool
		err := c.call(ctx, func(ctx context.Context) (err error) {
			lacks, err = c.store.LacksBlock(ctx, c.scope, c.output, missing[0])
			return err
		})
		if err == nil && !lacks {
			missing, err = c.stillMissing(ctx, missing[1:])
		}
		if err != nil {
			return err
		}
		if lacks {
			c.request(missing[0])
			missing = missing[1:]
			open++
		}
	}
	return nil
}

// stillMissing returns those of some blocks that are missing now, in another order.
func (c *collector) stillMissing(ctx context.Context, among []uint32) ([]uint32, error) {
	missing, err := c.listMissing(ctx)
	return rotated(slices.DeleteFunc(among, func(i uint32) bool {
		_, found := slices.BinarySearch(missing, i)
		return !found
	})), err
}

func (c *collector) request(index uint32) {
	c.mu.Lock()
	c.open[index] = false
	c.mu.Unlock()
	c.session.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_BlockRequest{
		BlockRequest: &workerv1.BlockRequest{Token: c.meta.GetToken(), Index: index},
	}})
}

// awaitBlock waits for the outcome of a requested block, or for the end of the task.
func (c *collector) awaitBlock(ctx context.Context, tick <-chan time.Time) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-c.handled:
			return err
		case <-tick:
			var inFlight bool
			c.session.work.withTable(func(w *workerEntry) { _, inFlight = w.table.Task(c.meta.GetToken()) })
			if !inFlight {
				return errTaskEnded
			}
		}
	}
}

// advance is like call for work that extends the task's deadline. A worker can cause other calls without any effort, by
// repeating its result.
func (c *collector) advance(ctx context.Context, f func(context.Context) error) error {
	c.change(func() { c.calls++ })
	defer c.change(func() {
		c.calls--
		c.activeAt = time.Now()
	})
	c.session.watch.start()
	return c.call(ctx, f)
}

// call calls the store. It retries for Config.SettleTimeout, unless the error is one that would only be repeated.
func (c *collector) call(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, blockStoreTimeout)
	defer cancel()
	lasting := []error{blocks.ErrInvalid, blocks.ErrIncomplete, blocks.ErrMismatch, diskspace.ErrFull}
	for attempt, began := 0, time.Now(); ; attempt++ {
		err := f(ctx)
		lasts := slices.ContainsFunc(lasting, func(target error) bool { return errors.Is(err, target) })
		if err == nil || lasts || time.Since(began) > c.session.gw.cfg.SettleTimeout || ctxtime.Sleep(ctx, retryPause(attempt)) != nil {
			return err
		}
	}
}

func (c *collector) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// expect reports whether a block that begins to arrive was requested. c may be nil.
func (c *collector) expect(m *workerv1.ResultBlock) (requested bool) {
	if c == nil || m.GetToken() != c.meta.GetToken() {
		return false
	}
	c.change(func() {
		arrived, open := c.open[m.GetIndex()]
		c.receiving = open && !arrived
		requested = c.receiving
	})
	return requested
}

// receive checks and stores a block in the background, and releases its payload. c may be nil.
func (c *collector) receive(m *workerv1.ResultBlock, coded []byte, p payload) {
	if !c.expect(m) { // It has crossed the end of its task.
		p.release()
		return
	}
	c.change(func() {
		c.open[m.GetIndex()] = true
		c.receiving = false
	})
	g := c.session.gw
	if p.lost == nil && p.spooled == nil {
		p.charge(&c.session.bytes, uint64(len(coded)))
	}
	g.pool.Go(func() {
		var err error
		if p.budget != nil && p.lost == nil { // Otherwise the next round requests it again.
			err = c.put(g.ctx, m.GetIndex(), coded)
		}
		p.release()
		c.change(func() { delete(c.open, m.GetIndex()) })
		c.handled <- err
	})
}

func (c *collector) put(ctx context.Context, index uint32, coded []byte) error {
	if err := blocks.Hashes(c.meta.GetBlockSha256()).Check(c.output.Size, index, coded); err != nil {
		return fmt.Errorf("block %d: %w", index, err)
	}
	return c.advance(ctx, func(ctx context.Context) error { return c.store.PutBlock(ctx, c.scope, c.output, index, coded) })
}

// progressing returns the collector's token if its task's deadline may be extended, and otherwise 0. keepsPace tells
// whether the payload that is arriving keeps the minimum rate. c may be nil.
func (c *collector) progressing(keepsPace bool, now time.Time) (token uint64) {
	if c == nil {
		return 0
	}
	c.change(func() {
		if c.receiving && keepsPace || c.calls > 0 || now.Sub(c.activeAt) < maxLead {
			token = c.meta.GetToken()
		}
	})
	return token
}
