package allowance

import (
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Name is whose accounts they are: those of a tenant's jobs with the same promise.
type Name struct {
	Tenant   string
	MaxWrong uint32 // in a million
}

// NameOf finds the accounts that answer for a job.
func NameOf(spec *eventv1.JobSpec, p *eventv1.JobPolicy) Name {
	return Name{spec.GetTenant(), p.GetMaxWrongPerMillion()}
}

// nameOf finds the accounts that were remembered.
func nameOfRecord(x *eventv1.Allowance) Name {
	return Name{x.GetTenant(), x.GetMaxWrongPerMillion()}
}

// Book keeps the accounts of one process, with the prices of the checks that are under way. It belongs to whoever holds
// its lock, and has no clock and no log: Changed says what is worth remembering.
type Book struct {
	newAccounts func(Name) Accounts    // of accounts that nobody has used
	entries     map[Name]*bookEntry    // those that are not there are full
	held        map[string]reservation // by job
}

type bookEntry struct {
	Accounts
	held     balances // prices of checks under way
	recorded balances // what is remembered; below zero: nobody knows
}

// balances are one figure for each account.
type balances [3]int64

type reservation struct {
	name    Name
	price   int64
	backing eventv1.Backing
}

// NewBook makes an empty book: every account is full.
func NewBook(full func(Name) Accounts) *Book {
	return &Book{newAccounts: full, entries: map[Name]*bookEntry{}, held: map[string]reservation{}}
}

// page finds an account or opens it; nil when there are too many.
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

// dropFull forgets the accounts that are as if new, and reports whether there were any.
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

// worth is what the accounts hold if all checks under way confirm the votes.
func (p *bookEntry) settledBalances() (b balances) {
	for i := range p.Accounts {
		b[i] = min(p.Accounts[i].Balance+p.held[i], p.Accounts[i].Cap)
	}
	return b
}

// Balance is what may still be wrong. Where there are too many accounts it is nothing, and every verdict is checked.
func (b *Book) Balance(name Name, backing eventv1.Backing) int64 {
	if p := b.entry(name); p != nil {
		return p.Of(backing).Balance
	}
	return 0
}

// Trusts reports whether the results of known workers may stand alone: their account is large, and no lie was found
// lately.
func (b *Book) Trusts(name Name) bool {
	const k = eventv1.Backing_BACKING_KNOWN
	p := b.entry(name)
	return p != nil && p.Accounts[k].Cap >= 100*Wrong && p.settledBalances()[k] >= p.Accounts[k].Cap/10*9
}

// Hold takes the price of a check that is about to run. A job asks again after a restart, and is held once.
func (b *Book) Hold(job string, name Name, price int64, backing eventv1.Backing) {
	if _, ok := b.held[job]; ok {
		return
	}
	if p := b.entry(name); p != nil && int(backing) < len(p.held) {
		p.Of(backing).Pay(price)
		p.held[backing] += price
		b.held[job] = reservation{name, price, backing}
	}
}

// Turn looks at a check whose turn has come: it tells what the account holds now, and whether the draw still wants the check
// with that. If so its price is held anew. Checks that wait hold their prices, and so make more checks: most of them are
// spared here, and one long run of the referee does not have every later verdict checked.
//
// The promise holds as if the votes had come only now: whatever the balance, a lie is accepted as often as its price
// pays for.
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

// Release ends a job's check: its price goes back unless a lie was found.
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

// Earn credits a verdict.
func (b *Book) Earn(name Name, value int64, backing eventv1.Backing) {
	if p := b.entry(name); p != nil {
		a := p.Of(backing)
		a.Earn(a.Rate * value)
	}
}

// Held lists the jobs whose checks are under way and that pass.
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

// Refit gives the accounts the size that they have now. Full ones stay full.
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
	account.Cap, account.Rate = target.Cap, target.Rate
	account.Balance = min(account.Balance, account.Cap)
}

// Restore takes in what was remembered. Checks may be under way already.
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

// Changed are the accounts that have shrunk since they were remembered, and those that have grown by a sixteenth; all
// that differ at the end. They count as remembered from here on, unless Forgotten says otherwise.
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

func (p *bookEntry) needsRecording(now balances) bool {
	for i := range now {
		if now[i] < p.recorded[i] || now[i]-p.recorded[i] > p.Accounts[i].Cap/16 {
			return true
		}
	}
	return false
}

// Forgotten says that accounts were not written down after all.
func (b *Book) Forgotten(accounts []*eventv1.Allowance) {
	for _, x := range accounts {
		if p := b.entries[nameOfRecord(x)]; p != nil {
			p.recorded = balances{-1, -1, -1}
		}
	}
}
