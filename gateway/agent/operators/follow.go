package operators

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// pollInterval is the time between two searches for operators. The first searches are closer together.
	pollInterval = 20 * time.Second
	// retryRefusal is how long the worker leaves out a discovered operator that has refused it.
	retryRefusal = time.Hour
	// maxObjection is how long an operator keeps its rank while the worker objects to its pay. It then ranks last
	// for retryRefusal.
	maxObjection = 2 * time.Minute
)

// A follower searches for operators, and ranks them for its group. One goroutine owns it.
type follower struct {
	Config
	group *Group
	// accepted has, for the key of each served operator, the last time at which the worker had no objection.
	accepted map[string]time.Time
	demoted  map[string]time.Time // by key
	private  int                  // the operators that the last search left out for their addresses
}

func newFollower(g *Group) *follower {
	return &follower{Config: g.cfg, group: g, demoted: map[string]time.Time{}}
}

func (f *follower) run(ctx context.Context) {
	sources := newSources(f.Discovery, f.Log)
	for round := 0; ctx.Err() == nil; round++ {
		sources.ask(ctx)
		<-f.group.keys.settled
		f.noteObjections(time.Now())
		offers := f.reachableOffers()
		sources.remember(offers)
		found := rank(offers, f.Discovery.MinPrice, f.demoted)
		found = slices.DeleteFunc(found, func(o *Operator) bool { return f.group.keys.isNamed(o.Key) })
		f.group.change(func() { f.group.found = found })
		pause := ctxtime.Jitter(ctxtime.Backoff(time.Second, pollInterval, round))
		_ = ctxtime.Sleep(ctx, pause) // The loop's condition checks ctx.
	}
}

// noteObjections demotes the operators to whose pay the worker has objected for too long.
func (f *follower) noteObjections(now time.Time) {
	f.group.mu.Lock()
	served := slices.Collect(maps.Keys(f.group.served))
	f.group.mu.Unlock()
	accepted := map[string]time.Time{}
	for _, o := range served {
		key := string(o.Key)
		since, known := f.accepted[key]
		if !known || !o.Discovered || !f.Objects(o) {
			since = now
		}
		accepted[key] = since
		if now.Sub(since) >= maxObjection {
			f.demoted[key] = now
		}
	}
	f.accepted = accepted
	maps.DeleteFunc(f.demoted, func(_ string, at time.Time) bool { return now.Sub(at) > retryRefusal })
}

func (f *follower) reachableOffers() []*ledgerv1.WorkOffer {
	offers := f.Discovery.Directory.Funded(time.Now(), func(key []byte) bool { return !f.accepted[string(key)].IsZero() })
	if f.Discovery.AllowPrivate {
		return offers
	}
	public := slices.DeleteFunc(offers, func(o *ledgerv1.WorkOffer) bool { return !mirror.MayBePublic(o.Endpoint) })
	private := len(offers) - len(public)
	if private > f.private {
		f.Log.Warn("leaving out operators without a public https address; --mesh-allow-private allows them",
			"operators", private)
	}
	f.private = private
	return public
}

// rank returns the operators that offer at least minPrice in their order, but those that were demoted last. These all
// have one rank, since taking turns among them would forget their debts.
func rank(offers []*ledgerv1.WorkOffer, minPrice uint64, demoted map[string]time.Time) []*Operator {
	var first, last []*Operator
	for _, offer := range offers {
		o := &Operator{Servers: []string{offer.Endpoint}, Key: offer.Key, Share: 1, Discovered: true}
		switch {
		case offer.PricePerMegafuel < minPrice:
		case demoted[string(o.Key)].IsZero():
			first = append(first, o)
		default:
			last = append(last, o)
		}
	}
	return append(first, last...)
}
