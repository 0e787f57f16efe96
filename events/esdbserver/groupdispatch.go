package esdbserver

import (
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// dispatch delivers queued events to readers with free capacity. It returns the time until the next
// message timeout or checkpoint may be due.
func (g *group) dispatch() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	for _, queue := range []*[]*groupEvent{&g.retries, &g.ready} {
		n := 0
		for n < len(*queue) && g.dispatchOne((*queue)[n], now) {
			n++
		}
		clear((*queue)[:n])
		*queue = (*queue)[n:]
	}
	wait := time.Hour
	if len(g.expiry) > 0 {
		wait = min(wait, g.expiry[0].at.Sub(now))
	}
	if g.unsettled.low() > g.checkpointed || g.parked.dirty() {
		wait = min(wait, max(checkpointAfter(g.cfg.GetSettings()), 10*time.Millisecond))
	}
	return max(wait, time.Millisecond)
}

// dispatchOne delivers an event to one reader, and reports false if no reader has capacity. It
// chooses round-robin or, with the strategy DispatchToSingle, the first reader with capacity.
func (g *group) dispatchOne(f *groupEvent, now time.Time) bool {
	single := g.cfg.GetSettings().GetStrategy() == esdbv1.GroupSettings_STRATEGY_UNSPECIFIED && g.cfg.GetSettings().GetConsumerStrategy() != "RoundRobin"
	for i := range g.readers {
		at := i
		if !single {
			at = (g.nextReader + i) % len(g.readers)
		}
		r := g.readers[at]
		if !r.hasCapacity() {
			continue
		}
		g.nextReader = at + 1
		r.free--
		r.total++
		g.dispatched++
		f.reader, f.deliveries = r, f.deliveries+1
		g.inFlight[f.record.ID] = append(g.inFlight[f.record.ID], f)
		if t := messageTimeout(g.cfg.GetSettings()); t > 0 {
			g.expiry = append(g.expiry, expiry{f: f, delivery: f.deliveries, at: now.Add(t)})
		}
		r.ch <- &delivery{record: f.record, tries: f.tries} // Only this goroutine sends, so this cannot block.
		return true
	}
	return false
}

// expire reclaims and retries the events whose message timeout has passed.
func (g *group) expire(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := 0
	for ; n < len(g.expiry); n++ {
		x := g.expiry[n]
		if x.f.reader == nil || x.f.deliveries != x.delivery {
			continue // The event has since been reclaimed, and possibly dispatched again.
		}
		if x.at.After(now) {
			break
		}
		g.reclaim(x.f)
		g.retry(x.f, "no answer in time")
	}
	clear(g.expiry[:n])
	g.expiry = g.expiry[n:]
}

// reclaim takes an event back from the reader that holds it.
func (g *group) reclaim(f *groupEvent) {
	id := f.record.ID
	rest := g.inFlight[id][:0]
	for _, o := range g.inFlight[id] {
		if o != f {
			rest = append(rest, o)
		}
	}
	if len(rest) == 0 {
		delete(g.inFlight, id)
	} else {
		g.inFlight[id] = rest
	}
	f.reader.free++
	f.reader = nil
}

// retry queues an event for redelivery, or for parking if it has exceeded the retry limit. The
// reason is stored with a parked event.
func (g *group) retry(f *groupEvent, reason string) {
	if f.tries++; f.tries > g.cfg.GetSettings().GetMaxRetryCount() {
		g.toPark = append(g.toPark, parkRequest{f, "tried too often: " + reason})
		return
	}
	g.requeue(f)
}

// requeue queues an event for redelivery, ahead of all later events.
func (g *group) requeue(f *groupEvent) {
	at, _ := slices.BinarySearchFunc(g.retries, f, byPosition)
	g.retries = slices.Insert(g.retries, at, f)
}

// settle marks an event as finished, so that the group's checkpoint may advance past it.
func (g *group) settle(f *groupEvent) {
	if f.settled {
		return
	}
	f.settled = true
	if f.replay {
		g.parked.unsettled.settle(f.number)
		return
	}
	g.unsettled.settle(f.number)
	g.settled++
}

// join adds a reader.
func (g *group) join(r *groupReader) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.gone {
		return errGroupDropped
	}
	if most := int(g.cfg.GetSettings().GetMaxSubscriberCount()); most > 0 && len(g.readers) >= most {
		return refuse(codes.FailedPrecondition, "Maximum subscriptions reached for subscription group "+g.name+" on stream "+sourceName(g.source)+".",
			groupTrailers("maximum-subscribers-reached", g.source, g.name)...)
	}
	g.readers = append(g.readers, r)
	g.wake()
	return nil
}

// leave removes a reader. Its events are redelivered, and this does not count as a retry.
func (g *group) leave(r *groupReader) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range g.readers {
		if g.readers[i] == r {
			g.readers = append(g.readers[:i], g.readers[i+1:]...)
			break
		}
	}
	var back []*groupEvent
	for _, fs := range g.inFlight {
		for _, f := range fs {
			if f.reader == r {
				back = append(back, f)
			}
		}
	}
	for _, f := range back {
		g.reclaim(f)
	}
	g.retries = append(g.retries, back...)
	slices.SortFunc(g.retries, byPosition)
	g.wake()
}

// ack settles the events with the given IDs that r holds.
func (g *group) ack(r *groupReader, ids []*esdbv1.UUID) error {
	return g.resolveInFlight(r, ids, g.settle)
}

// nack applies the action that the reader requested to the events that it rejected.
func (g *group) nack(r *groupReader, n *esdbv1.GroupReadRequest_Nack) error {
	return g.resolveInFlight(r, n.GetIds(), func(f *groupEvent) {
		switch n.GetAction() {
		case esdbv1.GroupReadRequest_Nack_ACTION_PARK:
			g.toPark = append(g.toPark, parkRequest{f, n.GetReason()})
		case esdbv1.GroupReadRequest_Nack_ACTION_SKIP:
			g.settle(f)
		case esdbv1.GroupReadRequest_Nack_ACTION_STOP:
			g.requeue(f)
		default:
			g.retry(f, n.GetReason())
		}
	})
}

func (g *group) resolveInFlight(r *groupReader, ids []*esdbv1.UUID, do func(*groupEvent)) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, u := range ids {
		id, err := uuidOf(u)
		if err != nil {
			return err
		}
		for _, f := range g.inFlight[id] {
			if f.reader == r {
				g.reclaim(f)
				do(f)
				break
			}
		}
	}
	g.wake()
	return nil
}
