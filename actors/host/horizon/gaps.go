package horizon

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxGapSubtrees is the size from which a gap is no longer extended, because every extension writes all of it again.
// Such a gap takes 66 KiB, and covers up to half a million leaves.
const maxGapSubtrees = 2048

// A signedFunc has the contract of Policy.Signed.
type signedFunc = func(ctx context.Context, first, last uint64) ([]uint64, error)

// A gapList has the gaps of one drop.
type gapList struct {
	gaps   []events.Gap
	marks  []mark   // the beginnings of the large ones
	leaves uint64   // the number of records that they newly cover
	signed []uint64 // the sizes of the checkpoints that end with one of those
}

// A gapBuilder turns the records of a log into gaps, given those that are dropped.
type gapBuilder struct {
	gapList
	dropped []events.Position // those that are still to come, in ascending order
	sizes   signedSizes
	at      mark // the last record that was passed

	// These fields describe the run of dropped records and gaps that ends with that record, if there is one.
	run     events.Gap
	tree    transparency.Gap
	results *eventv1.DroppedResults // nil if there is no run
	changed bool                    // whether the run has a dropped record
}

// gapsOf returns the gaps that replace the records at the given positions, which are sorted and within the survey.
func (s *survey) gapsOf(ctx context.Context, dropped []events.Position, signed signedFunc) (*gapList, error) {
	b := &gapBuilder{dropped: dropped, sizes: signedSizes{read: signed}}
	for len(b.dropped) > 0 {
		before := len(b.dropped)
		b.at = s.markBefore(b.dropped[0])
		if err := s.readFromMark(ctx, b); err != nil {
			return nil, err
		}
		if len(b.dropped) == before {
			return nil, fmt.Errorf("%w: no leaf has position %d", events.ErrCorrupt, b.dropped[0])
		}
	}
	return &b.gapList, nil
}

// readFromMark passes records to the builder until a later mark is a better way to the next dropped one.
func (s *survey) readFromMark(ctx context.Context, b *gapBuilder) error {
	for r, err := range s.log.ReadAll(ctx, b.at.pos, everything) {
		if err == nil {
			err = s.drops.Check(&r)
		}
		if err == nil {
			err = b.add(ctx, &r)
		}
		if err != nil {
			return err
		}
		if !b.changed && (len(b.dropped) == 0 || r.Pos > b.dropped[0] || s.markBefore(b.dropped[0]).pos > r.Pos) {
			break
		}
	}
	return b.endRun()
}

// add takes the next record of the log.
func (b *gapBuilder) add(ctx context.Context, r *events.Record) (err error) {
	switch {
	case r.IsGap():
		err = b.addGap(r)
	case isLeaf(r) && len(b.dropped) > 0 && b.dropped[0] == r.Pos:
		err = b.addDropped(ctx, r)
	case isLeaf(r):
		b.at.leaves++
		fallthrough
	default:
		err = b.endRun()
	}
	b.at.pos = r.Pos
	return err
}

func (b *gapBuilder) addGap(r *events.Record) error {
	gap, message, err := transparency.ParseGap(r.Data)
	if err != nil {
		return err
	}
	if err := b.extendRun(r, len(gap.Subtrees)); err != nil {
		return err
	}
	b.tree.AddGap(gap)
	settle.JoinDropped(b.results, message.Results)
	b.at.leaves = uint64(gap.End())
	return nil
}

func (b *gapBuilder) addDropped(ctx context.Context, r *events.Record) error {
	if err := b.extendRun(r, 1); err != nil {
		return err
	}
	b.dropped = b.dropped[1:]
	b.changed = true
	b.leaves++
	b.at.leaves++
	signed, err := b.sizes.has(ctx, b.at.leaves)
	if err != nil {
		return err
	}
	if signed {
		b.signed = append(b.signed, b.at.leaves)
	}
	b.tree.AddRecord(r, signed)
	if !slices.Contains(settle.NumberedTypes, r.Type) {
		return nil
	}
	fact, err := events.Decode(*r)
	settle.NoteDropped(b.results, r.Stream, fact)
	return err
}

// extendRun makes a record, which adds some subtrees, the last of a run.
func (b *gapBuilder) extendRun(r *events.Record, subtrees int) error {
	if len(b.tree.Subtrees)+subtrees > maxGapSubtrees {
		if err := b.endRun(); err != nil {
			return err
		}
	}
	if b.results == nil {
		b.run.After = b.at.pos
		b.tree = transparency.Gap{First: int64(b.at.leaves)}
		b.results = new(eventv1.DroppedResults)
	}
	b.run.Last = r.Pos
	b.run.Time = r.Time
	return nil
}

// endRun adds the current run to the list, unless it consists only of earlier gaps.
func (b *gapBuilder) endRun() (err error) {
	if b.changed {
		message := b.tree.Message()
		message.Results = b.results
		b.run.Data, err = proto.Marshal(message)
		b.gaps = append(b.gaps, b.run)
		if len(b.run.Data) >= markedGapBytes {
			b.marks = append(b.marks, mark{pos: b.run.After, leaves: uint64(b.tree.First)})
		}
	}
	b.tree = transparency.Gap{}
	b.results = nil
	b.changed = false
	return err
}

// signedSizes tells for ascending sizes whether a checkpoint was signed at them.
type signedSizes struct {
	read  signedFunc // may be nil
	known []uint64
	upTo  uint64 // the largest size for which known is complete
}

// sizesPerRead is the range of sizes for which signedSizes asks at once.
const sizesPerRead = 1 << 16

func (s *signedSizes) has(ctx context.Context, size uint64) (_ bool, err error) {
	if size > s.upTo && s.read != nil {
		s.upTo = size + sizesPerRead
		s.known, err = s.read(ctx, size, s.upTo)
	}
	_, found := slices.BinarySearch(s.known, size)
	return found, err
}

// signedAmong returns a signedFunc for a sorted list of sizes.
func signedAmong(sizes []uint64) signedFunc {
	return func(_ context.Context, first, last uint64) ([]uint64, error) {
		from, _ := slices.BinarySearch(sizes, first)
		to, _ := slices.BinarySearch(sizes, last+1)
		return sizes[from:to], nil
	}
}

// differences replaces each of some ascending numbers by its distance from the one before.
func differences(numbers []uint64) []uint64 {
	numbers = slices.Clone(numbers)
	for i := len(numbers) - 1; i > 0; i-- {
		numbers[i] -= numbers[i-1]
	}
	return numbers
}

// sums is the inverse of differences.
func sums(distances []uint64) []uint64 {
	numbers := slices.Clone(distances)
	for i := 1; i < len(numbers); i++ {
		numbers[i] += numbers[i-1]
	}
	return numbers
}
