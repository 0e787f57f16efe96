package pay

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"
)

const (
	// The terms are read at an interval that doubles from tick to maxInterval. A new session, a new
	// objection and the first result after an idle time return it to tick.
	tick        = time.Second
	maxInterval = 30 * time.Second
	// idleInterval replaces maxInterval while the worker expects no payment and has no objection.
	idleInterval = 5 * time.Minute
	// lastingShortPeriods is the number of periods with short pay at which the worker logs a warning.
	lastingShortPeriods = 3
	// finalTimeout limits the last payout of a worker that is stopping.
	finalTimeout = 2 * time.Second
)

var errUnproven = errors.New("the operator's ledger does not match the genesis")

// Status describes a worker's pay at one operator. Amounts are in micro-units, and cover all operators
// of the ledger.
type Status struct {
	Price     *Price `json:"price,omitempty"` // nil if the work is not paid
	Earned    uint64 `json:"earned"`
	Balance   uint64 `json:"balance"`
	Held      bool   `json:"held"`
	Verified  bool   `json:"verified"`
	Objection string `json:"objection,omitempty"`
}

// Earnings describes the amounts in one line.
func (s Status) Earnings() string {
	text := fmt.Sprintf("%s units, balance %s", FormatUnits(s.Earned), FormatUnits(s.Balance))
	if !s.Verified {
		text += " (not verified)"
	}
	if s.Held {
		text += "; some payments wait for the end of a run"
	}
	return text
}

// Watcher follows the payments of one operator. Its methods are safe for concurrent use.
type Watcher struct {
	wallet *Wallet
	wake   chan struct{} // asks Run to read the terms now

	mu         sync.Mutex
	debt       debt       // guarded by mu
	tally      tally      // guarded by mu
	recent     recentJobs // guarded by mu
	inPool     bool       // guarded by mu
	unproven   bool       // the latest terms failed verification; guarded by mu
	lastResult time.Time  // guarded by mu

	// These fields are owned by Run.
	verifier       *verifier // nil without a genesis
	reported       Status
	failing        bool // the last request for the terms failed
	payoutAt       time.Time
	payoutInterval time.Duration
	previous       standing  // of the last period that was decided
	shortPeriods   int       // since two periods in a row were paid in full
	auditAt        time.Time // the earliest time of the next audit
	audited        uint64    // the height up to which an audit has read the ranges
}

// NewWatcher returns a watcher for one operator. If that operator has announced a price in the mesh,
// the worker does not accept terms without one.
func NewWatcher(wallet *Wallet, announced bool) *Watcher {
	w := &Watcher{wallet: wallet, wake: make(chan struct{}, 1), debt: debt{policy: wallet.Policy}}
	w.debt.policy.announced = announced
	if wallet.Genesis != nil {
		w.verifier = newVerifier(wallet.Genesis)
		w.verifier.client.GenesisFile = wallet.GenesisFile
	}
	return w
}

// Connected notes a new session, whose orchestrator may have other terms. The work of a pool is never
// paid, so its members treat the operator like one without a ledger.
func (w *Watcher) Connected(inPool bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inPool = inPool
	w.wakeUp()
}

func (w *Watcher) wakeUp() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Record notes a result that the worker has computed. It does not wait for a receipt, which the
// operator could withhold.
func (w *Watcher) Record(job string, fuel uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.inPool || !w.debt.offered {
		return
	}
	w.debt.record(job, fuel)
	w.tally.record(w.debt.terms, fuel)
	w.recent.add(job)
	if time.Since(w.lastResult) >= idleInterval {
		w.wakeUp()
	}
	w.lastResult = time.Now()
}

// Status returns the price, the earnings and the objection, if any.
func (w *Watcher) Status() Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := &w.debt
	if w.inPool {
		d = &debt{policy: d.policy}
	} else if w.unproven {
		return Status{Objection: errUnproven.Error()}
	}
	if d.terms == nil {
		return Status{Objection: d.objection()}
	}
	return Status{
		Price:     d.terms.Price,
		Earned:    d.terms.Ledger.Earned,
		Balance:   d.terms.Ledger.Balance,
		Held:      d.terms.Held,
		Verified:  w.wallet.Genesis != nil,
		Objection: d.objection(),
	}
}

// Run follows the operator until ctx ends, and then makes a last payout. Call it only once.
func (w *Watcher) Run(ctx context.Context, link Link) {
	defer w.finish(ctx, link)
	w.enforce(link, w.Status().Objection) // A minimum price applies before the first answer.
	last := time.Now()
	for interval := tick; ; interval = min(2*interval, idleInterval) {
		l, ok := w.refresh(ctx, link)
		now := time.Now()
		expecting := w.advance(now.Sub(last))
		if ok {
			w.checkPay(ctx, link, now.Sub(last))
		}
		last = now
		if w.report(link) {
			interval = tick
		}
		due := ok && w.wallet.worthForwarding(l, routineFees)
		if due && !now.Before(w.payoutAt) {
			w.payOut(ctx, link, l)
		}
		if expecting || due || w.failing || w.reported.Objection != "" {
			interval = min(interval, maxInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
			interval = tick
		case <-time.After(interval):
		}
	}
}

// advance lets time pass, and reports whether a payment is expected.
func (w *Watcher) advance(elapsed time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.debt.advance(elapsed)
	return time.Since(w.lastResult) < idleInterval || w.debt.results >= minUnpaid || w.tally.pending()
}

// checkPay lets time pass for the tally, and makes an audit if the pay is short.
func (w *Watcher) checkPay(ctx context.Context, link Link, elapsed time.Duration) {
	w.mu.Lock()
	terms := w.debt.terms
	s, age := w.tally.advance(elapsed, terms.Held)
	if s == paidInFull && w.previous == paidInFull { // One period may have had an additional range.
		w.debt.withheld = false
		w.shortPeriods = 0
	}
	if s == paidShort {
		w.shortPeriods++
	}
	if s == paidShort && w.shortPeriods == lastingShortPeriods { // An audit cannot see jobs that are in no range.
		reason := "none"
		if terms.Held {
			reason = "some payments wait for the end of a run"
		}
		link.Log.Warn("less than nine tenths of this worker's recent results or of their price has been paid", "stated_reason", reason)
	}
	if terms.Ledger.Height < w.audited { // The ledger has continued on a new chain.
		w.audited = 0
	}
	w.previous = cmp.Or(s, w.previous)
	if s != paidShort || time.Now().Before(w.auditAt) {
		w.mu.Unlock()
		return
	}
	a := audit{
		link: link, verifier: w.verifier, operator: terms.Operator, worker: w.wallet.public(),
		jobs: slices.Clone(w.recent.hashes), after: w.audited, height: terms.Ledger.Height,
		since: time.Now().Add(-max(age, disclosureTime)),
	}
	w.mu.Unlock()
	slices.Sort(a.jobs)
	err := a.run(ctx)
	w.auditAt = time.Now().Add(max(time.Duration(a.bytes/auditBytesPerSecond)*time.Second, minAuditPause))
	if a.suspect > 0 {
		link.Log.Warn(`the operator's verdicts omit or underpay this worker; "shardy worker receipts --check --limit 0" tells whether that proves cheating`,
			"ranges", a.suspect)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case err == nil:
		w.audited = a.newest
		w.debt.withheld = false
	case a.newest > 0 || terms.Ledger.FromOperator > 0: // Otherwise the operator may know no ranges.
		link.Log.Warn("the pay is short, and the operator does not serve its verdicts", "error", err)
		w.debt.withhold(errors.Is(err, errWithheld))
	}
}

// refresh reads and applies the terms. It returns false if there are none.
func (w *Watcher) refresh(ctx context.Context, link Link) (Ledger, bool) {
	t, err := w.read(ctx, link)
	failing := err != nil && !errors.Is(err, errNoTerms) && ctx.Err() == nil
	if failing && !w.failing {
		link.Log.Info("cannot read the operator's terms", "error", err)
	}
	w.failing = failing
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.unproven = w.unproven || errors.Is(err, errUnproven)
		return Ledger{}, false
	}
	w.unproven = false
	w.debt.observe(t)
	w.tally.observe(t.Ledger)
	return t.Ledger, true
}

// read fetches the terms. With a genesis, it replaces the ledger's values by the proven ones.
func (w *Watcher) read(ctx context.Context, link Link) (*Terms, error) {
	w.mu.Lock()
	q := Query{Worker: w.wallet.public(), Jobs: slices.Clone(w.debt.jobs)}
	w.mu.Unlock()
	values := url.Values{"worker": {hex.EncodeToString(q.Worker)}, "job": q.Jobs, "ranges": {"1"}}
	if w.verifier == nil {
		return link.fetchTerms(ctx, values)
	}
	values.Set("validators", strconv.FormatUint(w.verifier.client.Validators.Version, 10))
	t, err := link.fetchTerms(ctx, values)
	if err != nil {
		return nil, err
	}
	q.Operator = t.Operator
	t.Ledger, err = w.verifier.verify(q, t.Proofs)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnproven, err)
	}
	return t, nil
}

// report enforces the status and logs its changes. It returns true if the objection has changed.
func (w *Watcher) report(link Link) bool {
	old := w.reported
	s := w.Status()
	w.reported = s
	w.enforce(link, s.Objection)
	if s.Price != nil && (old.Price == nil || *old.Price != *s.Price) {
		link.Log.Info("the operator offers pay", "price", s.Price.String(), "earned", s.Earnings())
	}
	switch {
	case s.Objection == old.Objection:
		return false
	case s.Objection == "":
		link.Log.Info("accepting the operator's terms again")
	case w.wallet.Policy.Volunteer:
		link.Log.Warn("continuing as a volunteer", "although", s.Objection)
	default:
		link.Log.Warn("taking no tasks from this operator; --volunteer would continue", "cause", s.Objection)
	}
	return true
}

func (w *Watcher) enforce(link Link, objection string) {
	if !w.wallet.Policy.Volunteer {
		link.Stop(objection)
	}
}

func (w *Watcher) payOut(ctx context.Context, link Link, l Ledger) {
	w.payoutInterval = min(max(2*w.payoutInterval, firstInterval), lastInterval)
	w.payoutAt = time.Now().Add(w.payoutInterval)
	amount, err := w.wallet.forward(l, func(signed []byte) (uint64, error) { return link.submit(ctx, signed) })
	if err != nil {
		link.Log.Warn("the payout is not confirmed; keep the worker's key file", "error", err)
	} else if amount > 0 {
		link.Log.Info("paid out", "units", FormatUnits(amount), "to", Address(w.wallet.Payout))
	}
}

// finish forwards the last balance, and says if money stays with the key.
func (w *Watcher) finish(ctx context.Context, link Link) {
	if w.reported.Price == nil && w.reported.Balance == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalTimeout)
	defer cancel()
	if l, ok := w.refresh(ctx, link); ok && w.wallet.worthForwarding(l, finalFees) {
		w.payOut(ctx, link, l)
		w.refresh(ctx, link)
	}
	w.mu.Lock()
	l := w.debt.terms.Ledger
	unpaid := w.debt.results
	w.mu.Unlock()
	if l.Balance > 0 || l.Stake > 0 || unpaid > 0 {
		link.Log.Info("keep the worker's key file, because it holds or is owed money",
			"balance", FormatUnits(l.Balance), "stake", FormatUnits(l.Stake), "unpaid_results", unpaid)
	}
}
