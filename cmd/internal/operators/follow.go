package operators

import (
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/x/backoff"
	"github.com/shardy-network/orchestrator/gateway/x/mirror"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// pollInterval is the time between two searches for operators. The first searches are closer together.
	pollInterval = 20 * time.Second
	// retryRefusal is how long the worker leaves out a discovered operator that has refused it.
	retryRefusal = time.Hour
)

// A follower starts and stops the work for discovered operators. One goroutine owns it.
type follower struct {
	*group
	served  map[string]*service  // by key; includes those that are finishing their tasks
	refused map[string]time.Time // by key
	private int                  // the operators that the last search left out for their addresses
}

// A service is one call of Config.Serve.
type service struct {
	operator *Operator
	stop     context.CancelFunc
	ended    chan error // has capacity 1
}

func newFollower(g *group) *follower {
	return &follower{group: g, served: map[string]*service{}, refused: map[string]time.Time{}}
}

func (f *follower) run(ctx context.Context) {
	sources := newSources(f.Discovery, f.Log)
	for round := 0; ctx.Err() == nil; round++ {
		sources.ask(ctx)
		f.collectEnded()
		offers := f.reachableOffers()
		sources.remember(offers)
		f.reconcile(ctx, offers)
		pause := backoff.Jitter(backoff.Delay(time.Second, pollInterval, round))
		_ = ctxtime.Sleep(ctx, pause) // The loop's condition checks ctx.
	}
}

func (f *follower) collectEnded() {
	for key, s := range f.served {
		select {
		case err := <-s.ended:
			if err != nil {
				f.refused[key] = time.Now()
			}
			s.stop()
			f.keys.release(s.operator)
			delete(f.served, key)
		default:
		}
	}
	maps.DeleteFunc(f.refused, func(_ string, at time.Time) bool { return time.Since(at) > retryRefusal })
}

func (f *follower) reachableOffers() []*ledgerv1.WorkOffer {
	offers := f.Discovery.Directory.Funded(time.Now(), func(key []byte) bool { return f.served[string(key)] != nil })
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

// reconcile serves the first offers that it may, and stops the work for all others. An operator that replaces another,
// or whose endpoint has changed, starts in a later round, when the old tasks have ended.
func (f *follower) reconcile(ctx context.Context, offers []*ledgerv1.WorkOffer) {
	wanted := map[string]string{} // endpoints by key
	for _, o := range offers {
		if len(wanted) < f.Discovery.Limit && (f.served[string(o.Key)] != nil || f.admit(ctx, o)) {
			wanted[string(o.Key)] = o.Endpoint
		}
	}
	for key, s := range f.served {
		if wanted[key] != s.operator.Servers[0] {
			f.Log.Info("leaving an operator that is gone, has moved or lacks funds", "server", s.operator.Servers[0])
			s.stop()
		}
	}
}

// admit reports whether the worker may serve a new operator, and starts to if it is below its limit.
func (f *follower) admit(ctx context.Context, offer *ledgerv1.WorkOffer) bool {
	o := &Operator{Servers: []string{offer.Endpoint}, Key: offer.Key, Share: 1, Discovered: true}
	_, refused := f.refused[string(o.Key)]
	named := slices.ContainsFunc(f.Named, func(n *Operator) bool { return slices.Contains(n.Servers, offer.Endpoint) })
	if refused || named || ctx.Err() != nil || !f.keys.claim(o) {
		return false
	}
	if len(f.served) >= f.Discovery.Limit {
		f.keys.release(o)
		return true
	}
	f.Log.Info("found an operator", "server", offer.Endpoint, "key", hex.EncodeToString(o.Key),
		"price_per_megafuel", offer.PricePerMegafuel, "price_least", offer.PriceLeast)
	ctx, stop := context.WithCancel(ctx)
	s := &service{operator: o, stop: stop, ended: make(chan error, 1)}
	f.served[string(o.Key)] = s
	f.running.Go(func() { s.ended <- f.serve(ctx, o) })
	return true
}
