package checks

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Allowances keeps this process's accounts of the wrong results that may still be accepted (see
// package allowance), and makes the random draws that select verdicts for checking.
//
// The accounts are saved in an entity of their own whenever a wrong result is found or an account
// has grown considerably, so that a crash and restart do not refill them. Until that entity has
// been read, every verdict of a job with an allowance is checked.
type Allowances struct {
	cfg  *Config
	host Host
	id   string // the ID of the allowance entity
	wake chan struct{}

	standings *standings
	lookBack  *lookBack

	mu      sync.Mutex
	book    *allowance.Book // guarded by mu, as are the fields below
	key     allowance.Key   // the secret from which the random draws are currently derived
	opening uint32          // the serial number of key; 0 until the entity has been read
	opened  time.Time
	wanted  bool // a job or the policy has an allowance, so a key is needed
}

const (
	saveInterval = time.Minute
	keyLifetime  = 24 * time.Hour // When a key expires, it is published so that an auditor can verify its draws.
)

func newAllowances(cfg *Config, host Host, l *lookBack) *Allowances {
	a := &Allowances{
		cfg:       cfg,
		host:      host,
		id:        cfg.Node,
		lookBack:  l,
		wake:      make(chan struct{}, 1),
		standings: newStandings(cfg.Log),
	}
	if a.id == "" {
		a.id = "node"
	}
	a.book = allowance.NewBook(a.fullAccounts)
	return a
}

// Address returns the address of the entity that has this process's keys.
func (a *Allowances) Address() actors.Address {
	return actors.Address{Room: actors.AllowanceType, ID: a.id}
}

// BalancesAddress returns the address of the entity that has this process's balances.
func (a *Allowances) BalancesAddress() actors.Address {
	return actors.Address{Room: actors.AllowanceType, ID: a.id + allowance.BalancesSuffix}
}

// fullAccounts returns the initial state of a set of accounts.
func (a *Allowances) fullAccounts(of allowance.Name) allowance.Accounts { return a.accountSizes()(of) }

// accountSizes returns a function that gives full accounts of the current size. The members of a
// cluster divide an allowance in proportion to the shards that they own.
func (a *Allowances) accountSizes() func(allowance.Name) allowance.Accounts {
	owned, total := a.host.OwnedShards()
	p := a.cfg.Policy().GetAllowance()
	return func(of allowance.Name) allowance.Accounts {
		return allowance.Promise(of.MaxWrong, p, owned, total)
	}
}

// Draw attaches a random draw, which decides whether the referee checks the verdict, to a command
// that completes a wave of a job with an allowance. It removes any draw that the command had
// before. The entity's actor calls it just before Decide.
func (a *Allowances) Draw(entity actors.Entity, cmd *eventv1.Command) {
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
		a.Refresh()
		return
	}
	job.SetDraw(cmd, s.Draw(closing, &job.Sampler{
		Book:    a.book,
		Key:     a.key,
		Opening: a.opening,
		Caution: allowance.Caution(a.cfg.Policy().GetAllowance()),
		Known:   a.standings.isKnown,
		Pairs:   a.cfg.Paid,
	}))
}

// reserve deducts the price of a randomly drawn check from its account before the check is queued.
// It does nothing for other requests.
func (a *Allowances) reserve(x actors.Referee) {
	if x.Check == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.book.Hold(x.Job, allowance.NameOf(x.Spec, x.Check.Policy), x.Check.Price, x.Check.Backing)
}

// stillWanted reports whether a check that has reached the head of the queue is still needed at the account's current
// balance, which it also returns.
func (a *Allowances) stillWanted(x *actors.Referee) (balance int64, wanted bool) {
	if x.Check == nil || x.Check.Draw == nil {
		return 0, true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.book.Turn(x.Job, x.Check.Draw, allowance.Value(x.Check.Policy))
}

// Appended updates the accounts and the cache of known workers after a job's decision, and requests
// reviews for workers that the referee found wrong. The entity's actor calls it with the new state,
// possibly before the facts are durable.
func (a *Allowances) Appended(entity actors.Entity, facts []events.Fact) {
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
		a.lookBack.add(caughtWorker{worker: worker, job: s.ID})
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.Book(a.book, facts) {
		a.cfg.Logger.Warn("a check found a wrong result on which workers had agreed", "job", s.ID)
		a.Refresh()
	}
}

// ReleaseJobs returns the prices that are reserved for the checks of jobs that have moved to another member. That
// member reserves them again in its own accounts.
func (a *Allowances) ReleaseJobs(moved func(job string) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range a.book.Held(moved) {
		a.book.Release(id, true)
	}
	a.Refresh()
}

// RequestKey asks the background goroutine to start using the first secret key for random draws,
// which requires recording its hash in the log. It does not block.
func (a *Allowances) RequestKey() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wanted = true
	a.Refresh()
}

// Refresh wakes the goroutine that resizes the accounts, renews the key and saves the entity.
func (a *Allowances) Refresh() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Observe must be called with durable facts, including those that other members write. It reacts to changes of the
// policy and of workers' records.
func (a *Allowances) Observe(to actors.Address, facts []events.Fact) {
	if to.Room == actors.PolicyType {
		a.Refresh()
	}
	a.standings.observe(to, facts)
}

// Flush records every account that differs from the log. The host calls it before it closes.
func (a *Allowances) Flush(ctx context.Context) error { return a.save(ctx, true) }

func (a *Allowances) run(ctx context.Context) {
	a.Refresh()
	tick := time.NewTicker(saveInterval)
	defer tick.Stop()
	for {
		select {
		case <-a.wake:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := a.update(ctx); err != nil && ctx.Err() == nil {
			a.cfg.Logger.Warn("cannot record the allowance; retrying", "error", err)
			time.AfterFunc(time.Second, a.Refresh)
		}
	}
}

// update adjusts the caps of the accounts and saves the accounts that have changed. If a secret key
// for the draws is needed or the current one has expired, it first switches to a new key, whose
// hash it records in the log.
func (a *Allowances) update(ctx context.Context) error {
	now := a.accountSizes()
	a.mu.Lock()
	// If the standard policy has an allowance, get the key before the first job needs it.
	a.wanted = a.wanted || a.cfg.Policy().GetStandard().GetMaxWrongPerMillion() > 0
	stale := a.wanted && a.opening == 0 || a.opening > 0 && time.Since(a.opened) > keyLifetime
	a.book.Refit(now)
	a.mu.Unlock()
	if stale && len(a.cfg.RingerKey) > 0 {
		if err := a.openDraws(ctx); err != nil {
			return err
		}
	}
	return a.save(ctx, false)
}

// openDraws switches to the next secret key for random draws, after recording its hash in the
// allowance entity. The first call also restores the account balances.
//
// The next record of balances then lists all accounts, so that the horizon can drop the earlier ones.
func (a *Allowances) openDraws(ctx context.Context) error {
	state, _, err := a.host.Inspect(ctx, a.Address())
	if err != nil && !errors.Is(err, events.ErrNotFound) {
		return err
	}
	was, _ := state.(allowance.State)
	accounts, err := a.recordedAccounts(ctx, was)
	if err != nil {
		return err
	}
	next := allowance.KeyOf(a.cfg.secret(), a.id, was.Openings+1)
	if err := a.commitKey(ctx, next, was); err != nil {
		return err
	}
	a.mu.Lock()
	if a.opening == 0 {
		a.book.Restore(accounts)
	}
	a.book.Forgotten(accounts)
	a.key = next
	a.opening = was.Openings + 1
	a.opened = time.Now()
	a.mu.Unlock()
	// This comes last because it resumes placements, whose verdicts need the key.
	a.host.UseKey(next, was.Openings+1)
	return nil
}

// recordedAccounts returns the accounts that are not full according to the log.
func (a *Allowances) recordedAccounts(ctx context.Context, keys allowance.State) ([]*eventv1.Allowance, error) {
	state, _, err := a.host.Inspect(ctx, a.BalancesAddress())
	if errors.Is(err, events.ErrNotFound) {
		return keys.Accounts, nil
	}
	balances, _ := state.(allowance.State)
	return balances.Accounts, err
}

// commitKey records the hash of the next key, and publishes the key that the entity has used so far.
func (a *Allowances) commitKey(ctx context.Context, next allowance.Key, was allowance.State) error {
	sum := next.Commitment()
	c := &eventv1.OpenDraws{Commitment: sum[:], LastKey: a.keyInUse(was)}
	if was.Openings > 0 && c.LastKey == nil {
		a.cfg.Logger.Warn("the previous draw key is lost; its draws cannot be audited", "node", a.id)
	}
	_, err := a.host.Do(ctx, a.Address(), &eventv1.Command{Kind: &eventv1.Command_OpenDraws{OpenDraws: c}})
	return err
}

// keyInUse returns the key that matches the entity's commitment, or nil. It may date from before a restore.
func (a *Allowances) keyInUse(s allowance.State) []byte {
	for restores := range len(a.cfg.Restores) + 1 {
		key := allowance.KeyOf(a.cfg.secretAfter(restores), a.id, s.Openings)
		if sum := key.Commitment(); bytes.Equal(sum[:], s.Commitment) {
			return key[:]
		}
	}
	return nil
}

// save records the accounts that have shrunk or grown considerably. If final is set, it records all
// that have changed.
func (a *Allowances) save(ctx context.Context, final bool) error {
	a.mu.Lock()
	var changed []*eventv1.Allowance
	if a.opening > 0 {
		changed = a.book.Changed(final)
	}
	a.mu.Unlock()
	if len(changed) == 0 {
		return nil
	}
	_, err := a.host.Do(ctx, a.BalancesAddress(), &eventv1.Command{Kind: &eventv1.Command_NoteAllowance{
		NoteAllowance: &eventv1.NoteAllowance{Accounts: changed},
	}})
	if err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.book.Forgotten(changed)
	}
	return err
}
