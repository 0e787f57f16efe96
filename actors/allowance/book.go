package allowance

import (
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Name identifies a set of [Accounts]. All jobs of a tenant that have the same limit on wrong
// results share one set.
type Name struct {
	Tenant   string
	MaxWrong uint32 // per million
}

// NameOf returns the name of the accounts that a job uses.
func NameOf(spec *eventv1.JobSpec, p *eventv1.JobPolicy) Name {
	return Name{Tenant: spec.GetTenant(), MaxWrong: p.GetMaxWrongPerMillion()}
}

// nameOfRecord returns the name of the accounts that x records.
func nameOfRecord(x *eventv1.Allowance) Name {
	return Name{Tenant: x.GetTenant(), MaxWrong: x.GetMaxWrongPerMillion()}
}

// A Book is the in-memory table of one process's accounts, together with the amounts (prices) that
// are reserved for the referee's pending checks. It is not safe for concurrent use. It uses neither
// a clock nor the log; [Book.Changed] returns the balances that the caller should persist.
type Book struct {
	newAccounts func(Name) Accounts    // returns the initial, full accounts for a name
	entries     map[Name]*bookEntry    // accounts without an entry are full
	held        map[string]reservation // by job ID
}

type bookEntry struct {
	Accounts
	held     balances // prices reserved for pending checks
	recorded balances // balances last persisted; set to -1 if they are unknown
}

// balances holds one amount for each of the three accounts.
type balances [3]int64

type reservation struct {
	name    Name
	price   int64
	backing eventv1.Backing
}

// NewBook returns a Book in which every account is full. The function full returns the initial
// accounts for a name.
func NewBook(full func(Name) Accounts) *Book {
	return &Book{newAccounts: full, entries: map[Name]*bookEntry{}, held: map[string]reservation{}}
}

// entry returns the entry for a name, creating it if necessary. It returns nil if the table already
// has MaxAccounts entries and none can be dropped.
func (b *Book) entry(name Name) *bookEntry {
	p := b.entries[name]
	if p != nil {
		return p
	}
	if len(b.entries) >= MaxAccounts && !b.dropFull() {
		return nil
	}
	p = &bookEntry{Accounts: b.newAccounts(name)}
	p.recorded = p.settledBalances()
	b.entries[name] = p
	return p
}

// dropFull deletes the entries whose accounts are full, are already persisted and have no pending
// check, because entry can recreate those. It reports whether it deleted any.
func (b *Book) dropFull() (found bool) {
	for name, p := range b.entries {
		if p.held == (balances{}) && p.isFull() && p.recorded == p.settledBalances() {
			delete(b.entries, name)
			found = true
		}
	}
	return found
}

func (p *bookEntry) isFull() bool {
	var full balances
	for i := range p.Accounts {
		full[i] = p.Accounts[i].Cap
	}
	return p.settledBalances() == full
}

// settledBalances returns the balances that the accounts will have if all pending checks confirm
// the votes.
func (p *bookEntry) settledBalances() (b balances) {
	for i := range p.Accounts {
		b[i] = min(p.Accounts[i].Balance+p.held[i], p.Accounts[i].Cap)
	}
	return b
}

// Balance returns the remaining budget of an account. It returns 0 if the table has no capacity for
// the account, so that every verdict is checked.
func (b *Book) Balance(name Name, backing eventv1.Backing) int64 {
	if p := b.entry(name); p != nil {
		return p.Of(backing).Balance
	}
	return 0
}

// Trusts reports whether a known worker's result may be accepted without a second replica. This
// requires that the account for known workers is large and nearly full, which means that no wrong
// result was detected recently.
func (b *Book) Trusts(name Name) bool {
	const k = eventv1.Backing_BACKING_KNOWN
	p := b.entry(name)
	return p != nil && p.Accounts[k].Cap >= 100*Wrong && p.settledBalances()[k] >= p.Accounts[k].Cap/10*9
}

// Hold reserves the price of a check that is about to run. It does nothing if the job already has a
// reservation, because a job repeats its request after a restart.
func (b *Book) Hold(job string, name Name, price int64, backing eventv1.Backing) {
	if _, ok := b.held[job]; ok {
		return
	}
	if p := b.entry(name); p != nil && int(backing) < len(p.held) {
		p.Of(backing).Pay(price)
		p.held[backing] += price
		b.held[job] = reservation{name: name, price: price, backing: backing}
	}
}

// Turn re-evaluates a check that has reached the head of the referee's queue. It returns the
// account's current balance, and reports whether the job's random draw d still selects the check at
// that balance. If so, it reserves the check's price again. For a job without a reservation it
// returns 0 and true.
//
// Queued checks reserve their prices, which lowers the balance and causes more checks to be drawn.
// Turn cancels most of those, so that one long run of the referee does not cause every later
// verdict to be checked.
//
// The bound on wrong results still holds, because the check is decided as if the votes had only
// just arrived. At any balance, the expected cost of a wrong result to the account equals the
// attacker's expected gain.
func (b *Book) Turn(job string, d *eventv1.Draw, value int64) (balance int64, wanted bool) {
	h, held := b.held[job]
	if !held {
		return 0, true
	}
	b.Release(job, true)
	balance = b.Balance(h.name, h.backing)
	now := eventv1.Draw{Number: d.GetNumber(), Caution: d.GetCaution(), Balance: balance}
	wanted, price, _ := Check(&now, value)
	if wanted {
		b.Hold(job, h.name, max(price, h.price), h.backing)
	}
	return balance, wanted
}

// Release ends the reservation for a job's check. If refund is true, the price returns to the
// account; callers pass false if the check found a wrong result.
func (b *Book) Release(job string, refund bool) {
	h, ok := b.held[job]
	if !ok {
		return
	}
	delete(b.held, job)
	p := b.entries[h.name]
	p.held[h.backing] -= h.price
	if refund {
		p.Of(h.backing).Earn(h.price)
	}
}

// Earn credits a verdict of the given value to its account.
func (b *Book) Earn(name Name, value int64, backing eventv1.Backing) {
	if p := b.entry(name); p != nil {
		a := p.Of(backing)
		a.Earn(a.Rate * value)
	}
}

// Held returns the sorted IDs of the jobs that have a pending check and for which match returns
// true.
func (b *Book) Held(match func(job string) bool) []string {
	var jobs []string
	for id := range b.held {
		if match(id) {
			jobs = append(jobs, id)
		}
	}
	slices.Sort(jobs)
	return jobs
}

// Refit resizes all accounts to the cap and rate that full returns. Accounts that were full remain
// full.
func (b *Book) Refit(full func(Name) Accounts) {
	for name, p := range b.entries {
		now := full(name)
		for i := range now {
			resize(&p.Accounts[i], &now[i], p.held[i])
		}
	}
}

func resize(account, target *Account, held int64) {
	if account.Balance+held >= account.Cap {
		account.Balance = target.Cap - held
	}
	account.Cap = target.Cap
	account.Rate = target.Rate
	account.Balance = min(account.Balance, account.Cap)
}

// Restore loads persisted balances. Checks may already be pending; their prices remain reserved.
func (b *Book) Restore(accounts []*eventv1.Allowance) {
	for _, x := range accounts {
		p := b.entry(nameOfRecord(x))
		if p == nil || len(x.GetBalances()) != len(p.recorded) {
			continue
		}
		p.recorded = balances(x.Balances)
		for i := range p.recorded {
			p.Accounts[i].Balance = min(p.recorded[i]-p.held[i], p.Accounts[i].Cap)
		}
	}
}

// Changed returns the accounts that should be persisted: those that, since they were last
// persisted, have shrunk, have become full, or have grown by more than a sixteenth of their cap. If
// final is true, it returns all accounts that differ. The returned accounts count as persisted
// unless the caller passes them to [Book.Forgotten].
func (b *Book) Changed(final bool) []*eventv1.Allowance {
	var changed []*eventv1.Allowance
	for name, p := range b.entries {
		now, full := p.settledBalances(), p.isFull()
		if now == p.recorded || !full && !final && !p.needsRecording(now) {
			continue
		}
		p.recorded = now
		x := &eventv1.Allowance{Tenant: name.Tenant, MaxWrongPerMillion: name.MaxWrong, Full: full}
		if !full {
			x.Balances = now[:]
		}
		changed = append(changed, x)
	}
	slices.SortFunc(changed, compareByName)
	return changed
}

// forgotten stands for recorded balances that the log may lack.
var forgotten = balances{-1, -1, -1}

func (p *bookEntry) needsRecording(now balances) bool {
	if p.recorded == forgotten {
		return true
	}
	for i := range now {
		if now[i] < p.recorded[i] || now[i]-p.recorded[i] > p.Accounts[i].Cap/16 {
			return true
		}
	}
	return false
}

// Forgotten records that accounts returned by [Book.Changed] could not be persisted, so that they
// are returned again.
func (b *Book) Forgotten(accounts []*eventv1.Allowance) {
	for _, x := range accounts {
		if p := b.entries[nameOfRecord(x)]; p != nil {
			p.recorded = forgotten
		}
	}
}
