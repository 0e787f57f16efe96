package kurrent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
)

// errNoChains means that the server is an older Shardy log server, which would execute the appends
// of a chain in any order.
var errNoChains = errors.New("the server does not support chains of appends")

// AppendChains sends the appends in one message. On a server that does not support chains, each
// append waits for the previous one of its chain instead.
func (l linkedLog) AppendChains(ctx context.Context, appends []events.Chained) ([]events.Outcome, error) {
	size := 0
	for _, a := range appends {
		size += a.Size()
	}
	if size > events.MaxAppendBytes {
		return nil, fmt.Errorf("%w: chains of %d bytes, limit %d", events.ErrTooLarge, size, events.MaxAppendBytes)
	}
	if err := l.beginCall(ctx); err != nil {
		return nil, err
	}
	defer l.calls.Done()
	c, cancel := l.callContext(ctx)
	defer cancel()
	outcomes, err := l.appendChains(c, appends, size)
	if errors.Is(err, errNoChains) {
		return events.AppendChains(ctx, l, appends)
	}
	return outcomes, l.callerError(ctx, err)
}

func (l linkedLog) appendChains(ctx context.Context, appends []events.Chained, size int) ([]events.Outcome, error) {
	results := make(chan linkResult, len(appends))
	calls := make([]*linkAppend, len(appends))
	for i, a := range appends {
		calls[i] = &linkAppend{parts: a.Parts, index: i, result: results}
	}
	var blob uint64
	k, first, err := register(func() (k *logLink, err error) {
		k, blob, err = l.openChainLink(ctx)
		return k, err
	}, calls...)
	if err != nil || len(appends) == 0 {
		return nil, err
	}
	outcomes := make([]events.Outcome, len(appends))
	err = k.push(ctx, [][]byte{chainMessage(first, appends, size)})
	for left := len(appends); left > 0 && err == nil; left-- {
		select {
		case r := <-results:
			if outcomes[r.index] = (events.Outcome{At: r.at, Err: r.err}); r.linkEnded || errors.Is(r.err, events.ErrUnavailable) {
				err = r.err
			}
		case <-ctx.Done():
			if k.silentFor(l.opts.Patience) {
				k.cancel()
			}
			err = unavailable("timed out waiting for the response to an append")
		}
	}
	if err != nil {
		for i := range appends {
			k.remove(first + uint64(i))
		}
		return nil, err
	}
	l.noteDurable(appends, outcomes, blob)
	return outcomes, nil
}

// openChainLink is like openLink, but fails with errNoChains unless the link's server supports
// chains. It asks once for each link, because a server may be replaced by an older release.
func (l linkedLog) openChainLink(ctx context.Context) (*logLink, uint64, error) {
	cc, err := l.writes.conn(ctx)
	if err != nil {
		return nil, 0, err
	}
	k, blob, err := l.openLink(cc.ClientConn)
	if err != nil {
		return nil, 0, err
	}
	offered := k.chains.Load()
	if offered == nil {
		// The link is older than this call, so it is either connected to the server that answers or
		// broken.
		features, _, err := linkFeatures(ctx, cc.ClientConn, "append")
		if err != nil {
			return nil, 0, err
		}
		offered = new(slices.Contains(features, chainFeature))
		k.chains.Store(offered)
	}
	if !*offered {
		return nil, 0, errNoChains
	}
	return k, blob, nil
}

// chainMessage encodes appends with consecutive numbers as one message. A chain is identified by the
// number of its first append, so that it stays distinct if the message is merged with others.
func chainMessage(first uint64, appends []events.Chained, size int) []byte {
	b := make([]byte, 0, size)
	chains := map[int]uint64{}
	var m linkwire.Append
	for i, a := range appends {
		m.Number, m.Parts = first+uint64(i), m.Parts[:0]
		if m.Chain = chains[a.Chain]; m.Chain == 0 {
			m.Chain, chains[a.Chain] = m.Number, m.Number
		}
		for _, p := range a.Parts {
			m.Parts = append(m.Parts, linkwire.Part{Stream: p.Stream, Expected: p.Want.Number(), Events: p.Events})
		}
		b = m.AppendTo(b)
	}
	return b
}

// noteDurable passes the successful appends to the guard. If there is one, the blobs up to the given
// number are durable too.
func (l linkedLog) noteDurable(appends []events.Chained, outcomes []events.Outcome, blob uint64) {
	confirmed := false
	for i, o := range slices.Backward(outcomes) { // The guard needs only the newest event.
		if o.Err != nil {
			continue
		}
		confirmed = confirmed || allSafeToRetry(appends[i].Parts)
		for j, p := range appends[i].Parts {
			if n := len(p.Events); n > 0 {
				l.opts.Guard.observe(p.Stream, o.At[j], &p.Events[n-1])
			}
		}
	}
	if confirmed {
		l.links.confirmBlobs(blob)
	}
}
