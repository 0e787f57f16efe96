package horizon

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// jobsPerRead is the number of jobs that are read together, and whose states are in memory at once.
const jobsPerRead = 1024

// usingTypes are the types of the facts that use content.
var usingTypes = deletion.UsingTypes()

// A jobUnit is the unit of a job with the job's state. It has no positions if the job does not exist.
type jobUnit struct {
	*unit
	state     job.State
	openSlots int // counted only for a permanent log
}

// readJobs returns the units of some jobs by their IDs. It reads the jobs first, because only they know their slots.
func readJobs(ctx context.Context, log Log, ids []string) (map[string]*jobUnit, error) {
	jobs := make(map[string]*jobUnit, len(ids))
	streams := make(map[string]*wholeStream, len(ids))
	for _, id := range ids {
		j := &jobUnit{unit: &unit{at: actors.JobAddress(id)}, state: job.EntityType.Zero(id)}
		jobs[id] = j
		streams[j.at.Stream()] = &wholeStream{unit: j.unit, each: j.evolve}
	}
	if err := readStreams(ctx, log, streams); err != nil {
		return nil, err
	}
	clear(streams)
	for id, j := range jobs {
		j.pipeline = j.state.Spec.GetPipeline()
		for slot := range j.state.First + uint32(len(j.state.Slots)) {
			at := actors.SlotAddress(id, slot)
			streams[at.Stream()] = &wholeStream{unit: j.unit, each: j.watchSlot(log, at)}
		}
	}
	return jobs, readStreams(ctx, log, streams)
}

func (j *jobUnit) evolve(fact events.Fact) (err error) {
	if reused, ok := fact.(*eventv1.VerdictReused); ok {
		j.reusedBy = append(j.reusedBy, reused.Pipeline)
	}
	j.state, err = job.Evolve(j.state, fact)
	return err
}

// readWhole returns the unit of a stream, which has no positions if the stream does not exist. each may be nil.
func readWhole(ctx context.Context, log Log, at actors.Address, each func(events.Fact) error) (*unit, error) {
	u := &unit{at: at}
	return u, readStreams(ctx, log, map[string]*wholeStream{at.Stream(): {unit: u, each: each}})
}

// A wholeStream is a stream that is being added to a unit.
type wholeStream struct {
	unit *unit
	each func(events.Fact) error // receives all facts, unless it is nil
	next uint64                  // the revision after the last that was read
}

// readStreams adds streams to their units.
func readStreams(ctx context.Context, log Log, streams map[string]*wholeStream) error {
	names := slices.Sorted(maps.Keys(streams)) // This speeds up the read, and makes the order of the cuts deterministic.
	for r, err := range logread.Streams(ctx, log, names) {
		if err != nil {
			return err
		}
		if err := streams[r.Stream].add(&r); err != nil {
			return fmt.Errorf("%s revision %d: %w", r.Stream, r.Rev, err)
		}
	}
	for _, name := range names {
		if s := streams[name]; s.next > 0 {
			s.unit.cuts = append(s.unit.cuts, events.Cut{Stream: name, Keep: s.next, Whole: true})
		}
	}
	return nil
}

func (s *wholeStream) add(r *events.Record) error {
	if s == nil {
		return fmt.Errorf("%w: the log has returned a stream that was not requested", events.ErrCorrupt)
	}
	s.unit.addPosition(r.Pos)
	s.next = r.Rev + 1
	if s.each == nil && !slices.Contains(usingTypes, r.Type) {
		return nil
	}
	fact, err := events.Decode(*r)
	if err != nil {
		return err
	}
	s.unit.addBlobs(r.Stream, fact)
	if s.each == nil {
		return nil
	}
	return s.each(fact)
}

func (u *unit) addPosition(pos events.Position) {
	u.positions = append(u.positions, pos)
	u.last = max(u.last, pos)
}

// addBlobs adds the content that a fact uses. A manifest stands for its chunks, because it is erased after them.
func (u *unit) addBlobs(stream string, fact events.Fact) {
	used, manifest := deletion.Uses(stream, fact)
	if manifest != nil {
		used = append(used, manifest)
	}
	for _, ref := range used {
		sum := [32]byte(ref.Sha256)
		// The results of a job are mostly equal, and follow each other.
		if n := len(u.blobs); n == 0 || u.blobs[n-1] != sum {
			u.blobs = append(u.blobs, sum)
		}
	}
}
