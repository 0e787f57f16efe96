package audit

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These limits on one job are far above anything that an honest orchestrator writes.
const (
	MaxCaseRecords = 100_000
	MaxCaseSlots   = 10_000
)

// ErrTooLarge is returned for a job that exceeds MaxCaseRecords or MaxCaseSlots.
var ErrTooLarge = errors.New("the job has too many records or slots to audit")

// A Case holds all records of one job, from its own stream and its slots' streams, in log order. It
// is immutable and safe for concurrent use.
type Case struct {
	Job     string
	records []events.Record
	streams map[string][]int // indexes into records, in revision order
}

// Collect reads a job's records. It returns events.ErrNotFound for an unknown job and
// events.ErrBadID for a malformed ID.
func Collect(ctx context.Context, log Streams, job string) (*Case, error) {
	if err := events.CheckEntityID(job); err != nil {
		return nil, err
	}
	var all []events.Record
	var runs []slotRun
	slots := 0
	for e, err := range logread.Required(log, actors.JobAddress(job).Stream()).Entries(ctx, events.Span{}) {
		if err != nil {
			return nil, fmt.Errorf("job %s: %w", job, err)
		}
		if run := openedSlots(e.Fact); run.count > 0 {
			runs = append(runs, run)
			slots += int(run.count)
		}
		all = append(all, e.Record)
		if len(all) > MaxCaseRecords || slots > MaxCaseSlots {
			return nil, fmt.Errorf("job %s: %w", job, ErrTooLarge)
		}
	}
	for _, run := range runs {
		for slot := run.first; slot-run.first < run.count; slot++ {
			var err error
			if all, err = collectSlot(ctx, log, job, slot, all); err != nil {
				return nil, err
			}
		}
	}
	// A slot that was dropped after the job had been read looks like one that never had a worker.
	if _, _, err := logread.Required(log, actors.JobAddress(job).Stream()).First(ctx); err != nil {
		return nil, fmt.Errorf("job %s: %w", job, err)
	}
	if err := fillPositions(ctx, log, job, all); err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b events.Record) int {
		switch {
		case a.Pos < b.Pos:
			return -1
		case a.Pos > b.Pos:
			return 1
		}
		return 0
	})
	return newCase(job, all), nil
}

// fillPositions sets the log positions of records that lack them. Old EventStoreDB servers report
// positions only in reads of the whole log.
func fillPositions(ctx context.Context, log Streams, job string, all []events.Record) error {
	whole, ok := log.(Log)
	if !ok || !slices.ContainsFunc(all, func(r events.Record) bool { return r.Pos == 0 }) {
		return nil
	}
	at := make(map[events.ID]events.Position, len(all))
	for r, err := range whole.ReadAll(ctx, 0, events.Filter{Streams: []string{jobPrefix + job, assignmentPrefix + job}}) {
		if err != nil {
			return fmt.Errorf("job %s: %w", job, err)
		}
		if len(at) > MaxCaseRecords {
			return fmt.Errorf("job %s: %w", job, ErrTooLarge)
		}
		at[r.ID] = r.Pos
	}
	for i := range all {
		all[i].Pos = at[all[i].ID]
	}
	return nil
}

// slotRun is a range of consecutive slots.
type slotRun struct{ first, count uint32 }

// openedSlots returns the slots that f opens. It caps the count just above MaxCaseSlots, so that
// the caller rejects a forged fact.
func openedSlots(f events.Fact) slotRun {
	switch f := f.(type) {
	case *eventv1.JobSubmitted:
		return slotRun{first: f.FirstSlot, count: min(f.Slots, MaxCaseSlots+1)}
	case *eventv1.WaveOpened:
		return slotRun{first: f.FirstSlot, count: min(f.Slots, MaxCaseSlots+1)}
	case *eventv1.SpareOpened:
		return slotRun{first: f.Slot, count: 1}
	case *eventv1.JobRequeued:
		return slotRun{first: f.FirstSlot, count: min(f.Slots, MaxCaseSlots+1)}
	}
	return slotRun{}
}

// collectSlot appends a slot's records to all. A slot that is waiting for its first worker has
// none.
func collectSlot(
	ctx context.Context, log Streams, job string, slot uint32, all []events.Record,
) ([]events.Record, error) {
	for r, err := range logread.Deletable(log, actors.SlotAddress(job, slot).Stream()).Records(ctx, events.Span{}) {
		if err != nil {
			return nil, fmt.Errorf("slot %d of job %s: %w", slot, job, err)
		}
		all = append(all, r)
		if len(all) > MaxCaseRecords {
			return nil, fmt.Errorf("job %s: %w", job, ErrTooLarge)
		}
	}
	return all, nil
}

// newCase returns a Case for records, which must be in log order.
func newCase(job string, records []events.Record) *Case {
	c := &Case{Job: job, records: records, streams: make(map[string][]int)}
	for i := range records {
		c.streams[records[i].Stream] = append(c.streams[records[i].Stream], i)
	}
	return c
}

// Records returns the job's records. The caller must not modify them.
func (c *Case) Records() []events.Record { return c.records }

// Read implements [Streams] for the job's streams.
func (c *Case) Read(_ context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		places, ok := c.streams[stream]
		if !ok {
			yield(events.Record{}, events.ErrNotFound)
			return
		}
		if span.Limit > 0 {
			places = places[:min(len(places), span.Limit)]
		}
		for _, i := range places {
			if !yield(c.records[i], nil) {
				return
			}
		}
	}
}

// Replay replays the job's commands and verifies its evidence, as [Replay] does for a whole log.
// The content argument may be nil.
func (c *Case) Replay(ctx context.Context, content Blobs) (Report, error) {
	found := findings{max: defaultMaxFound}
	return c.replay(ctx, content, defaultMaxFound, &found)
}

// replay is like Replay, but adds its divergences to found.
func (c *Case) replay(ctx context.Context, content Blobs, maxFound int, found *findings) (Report, error) {
	opts := Options{Workers: 1, MaxOpen: len(c.streams) + 1, Blobs: content, MaxFound: maxFound}.withDefaults()
	j := newReplayer(c, opts)
	x := newEvidenceVerifier(c, opts)
	x.allowMissingBlobs = true
	var last events.Position
	for i := range c.records {
		r := &c.records[i]
		if r.Pos <= last {
			found.add(r, Order, "position %d follows %d", r.Pos, last)
		}
		last = r.Pos
		if err := errors.Join(ctx.Err(), j.process(ctx, r), x.process(ctx, r)); err != nil {
			return Report{}, err
		}
	}
	if err := j.finish(ctx); err != nil {
		return Report{}, err
	}
	found.merge(j.found)
	found.merge(x.found)
	return Report{
		Streams: j.streams, Events: j.events, Commands: j.commands, Undecidable: j.undecidable, Evidence: x.sum,
		Divergences: found.count, Found: append([]Divergence{}, found.kept...),
	}, nil
}
