package host

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// allowances keeps this process's accounts of wrong results, and makes its draws. What it has to remember is an entity of
// its own, which is written when a lie was found and when an account has grown by much: a process that dies finds no
// more than it had. Until the entity is read every verdict is checked.
type allowances struct {
	host *Host
	id   string // of the entity
	wake chan struct{}

	standings *standings

	mu      sync.Mutex
	book    *allowance.Book // guarded by mu, like all below
	key     allowance.Key   // of the draws
	opening uint32          // 0: the entity was not read yet
	opened  time.Time
	wanted  bool // a job has asked for a draw
}

const (
	saveInterval = time.Minute
	keyLifetime  = 24 * time.Hour // then its draws can be made again by everybody
)

func newAllowances(h *Host) *allowances {
	a := &allowances{host: h, id: h.cfg.Node, wake: make(chan struct{}, 1), standings: newStandings(h.cfg.Log)}
	if a.id == "" {
		a.id = "node"
	}
	a.book = allowance.NewBook(a.fullAccounts)
	return a
}

func (a *allowances) address() actors.Address {
	return actors.Address{Room: actors.AllowanceType, ID: a.id}
}

// full is an account that nobody has used.
func (a *allowances) fullAccounts(of allowance.Name) allowance.Accounts { return a.accountSizes()(of) }

// sizes tells how large accounts are now. Processes that share the work share the promise like the shards.
func (a *allowances) accountSizes() func(allowance.Name) allowance.Accounts {
	mine := 0
	for _, s := range a.host.shards {
		if s.isOwned() {
			mine++
		}
	}
	p := a.host.cfg.Policy().GetAllowance()
	return func(of allowance.Name) allowance.Accounts {
		return allowance.Promise(of.MaxWrong, p, mine, len(a.host.shards))
	}
}

// draw adds to a command what its job's decision needs, if it closes a wave of a job with an allowance.
func (a *allowances) draw(entity actors.Entity, cmd *eventv1.Command) {
	if !job.SetDraw(cmd, nil) {
		return
	}
	s, ok := entity.Look().(*job.State)
	if !ok {
		return
	}
	closing, closes := s.Closes(cmd)
	if !closes {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.opening == 0 {
		a.wanted = true
		a.ring()
		return
	}
	job.SetDraw(cmd, s.Draw(closing, &job.Sampler{
		Book: a.book, Key: a.key, Opening: a.opening, Caution: allowance.Caution(a.host.cfg.Policy().GetAllowance()), Known: a.standings.isKnown,
		Pairs: a.host.cfg.Paid,
	}))
}

// hold takes the price of a check that is about to run.
func (a *allowances) reserve(x actors.Referee) {
	if x.Check == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.book.Hold(x.Job, allowance.NameOf(x.Spec, x.Check.Policy), x.Check.Price, x.Check.Backing)
}

// turn asks whether a check whose turn has come is still wanted, and says so to the job otherwise.
func (a *allowances) stillWanted(x *actors.Referee) (wanted bool) {
	if x.Check == nil || x.Check.Draw == nil {
		return true
	}
	a.mu.Lock()
	balance, wanted := a.book.Turn(x.Job, x.Check.Draw, allowance.Value(x.Check.Policy))
	a.mu.Unlock()
	if !wanted {
		a.host.referees.record(x.Job, &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED, Balance: balance})
	}
	return wanted
}

// see follows a job's verdict.
func (a *allowances) see(entity actors.Entity, facts []events.Fact) {
	s, ok := entity.Look().(*job.State)
	if !ok || s.Policy.GetMaxWrongPerMillion() == 0 {
		return
	}
	if s.Verdict != nil {
		for _, n := range s.Verdict.Contradicted {
			a.standings.markContradicted(s.Slots[n-s.First].Result.Worker)
		}
	}
	for _, worker := range s.Caught(facts) {
		a.host.lookBack.add(caughtWorker{worker: worker, job: s.ID})
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.Book(a.book, facts) {
		a.host.cfg.Logger.Warn("workers agreed on a wrong result, and a check found it", "job", s.ID)
		a.ring()
	}
}

// moved gives back what was held for the jobs of shards that another process has now: it holds it anew.
func (a *allowances) moved(shards []int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range a.book.Held(func(id string) bool {
		return slices.Contains(shards, a.host.shardOf(actors.JobAddress(id)).index)
	}) {
		a.book.Release(id, true)
	}
	a.ring()
}

// requestKey asks for the first draw key to be committed. It does not block.
func (a *allowances) requestKey() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wanted = true
	a.ring()
}

// ring wakes the goroutine that reads and writes the entity.
func (a *allowances) ring() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

func (a *allowances) run() {
	ctx := a.host.ctx
	a.host.Observe(func(to actors.Address, facts []events.Fact) {
		if to.Room == actors.PolicyType {
			a.ring()
		}
		a.standings.observe(to, facts)
	})
	a.ring()
	a.host.wg.Go(func() { a.standings.run(ctx) })
	tick := time.NewTicker(saveInterval)
	defer tick.Stop()
	for {
		select {
		case <-a.wake:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := a.refresh(ctx); err != nil && ctx.Err() == nil {
			a.host.cfg.Logger.Warn("allowance was not recorded", "error", err)
			time.AfterFunc(time.Second, a.ring)
		}
	}
}

// keep opens draws where there are none, or none that are fresh, and records what has changed.
func (a *allowances) refresh(ctx context.Context) error {
	now := a.accountSizes()
	a.mu.Lock()
	a.wanted = a.wanted || a.host.cfg.Policy().GetStandard().GetMaxWrongPerMillion() > 0 // before the first job asks
	stale := a.wanted && a.opening == 0 || a.opening > 0 && time.Since(a.opened) > keyLifetime
	a.book.Refit(now)
	a.mu.Unlock()
	if stale && len(a.host.cfg.RingerKey) > 0 {
		if err := a.openDraws(ctx); err != nil {
			return err
		}
	}
	return a.note(ctx, false)
}

// open reads the entity and commits to a new key.
func (a *allowances) openDraws(ctx context.Context) error {
	state, _, err := a.host.Inspect(ctx, a.address())
	if err != nil && !errors.Is(err, events.ErrNotFound) {
		return err
	}
	was, _ := state.(allowance.State)
	next := allowance.KeyOf(a.host.cfg.RingerKey, a.id, was.Openings+1)
	if err := a.commitKey(ctx, next, was.Openings); err != nil {
		return err
	}
	a.mu.Lock()
	if a.opening == 0 {
		a.book.Restore(was.Accounts)
	}
	a.key, a.opening, a.opened = next, was.Openings+1, time.Now()
	a.mu.Unlock()
	// This comes last because it resumes placements, whose verdicts need the key.
	a.host.system.Root.Send(a.host.dispatch, &newDrawKey{next, was.Openings + 1})
	return nil
}

// commit records the hash of the next key, and the last key.
func (a *allowances) commitKey(ctx context.Context, next allowance.Key, last uint32) error {
	sum := next.Commitment()
	c := &eventv1.OpenDraws{Commitment: sum[:]}
	if last > 0 {
		key := allowance.KeyOf(a.host.cfg.RingerKey, a.id, last)
		c.LastKey = key[:]
	}
	open := func() error {
		_, err := a.host.Do(ctx, a.address(), &eventv1.Command{Kind: &eventv1.Command_OpenDraws{OpenDraws: c}})
		return err
	}
	err := open()
	if errors.Is(err, allowance.ErrWrongKey) {
		a.host.cfg.Logger.Warn("the key of earlier draws is lost: nobody can make them again", "node", a.id)
		c.LastKey = nil
		err = open()
	}
	return err
}

// note records the accounts that have changed by much, or at the end at all.
func (a *allowances) note(ctx context.Context, final bool) error {
	a.mu.Lock()
	var changed []*eventv1.Allowance
	if a.opening > 0 {
		changed = a.book.Changed(final)
	}
	a.mu.Unlock()
	if len(changed) == 0 {
		return nil
	}
	_, err := a.host.Do(ctx, a.address(), &eventv1.Command{Kind: &eventv1.Command_NoteAllowance{
		NoteAllowance: &eventv1.NoteAllowance{Accounts: changed},
	}})
	if err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.book.Forgotten(changed)
	}
	return err
}
