package pipeline

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// inputTimeoutMs is how long a pipeline waits for its client's next chunks. It is long, so that an
// interrupted upload can be resumed.
const inputTimeoutMs = 24 * 60 * 60 * 1000

// A Part is a run of consecutive chunks of a stage, with the manifest that lists them.
type Part struct {
	Range
	Manifest *eventv1.BlobRef
}

// findPart returns the index of the part that contains a chunk, or len(parts) if none does.
func findPart(parts []Part, chunk uint32) int {
	i, _ := slices.BinarySearchFunc(parts, chunk, func(p Part, chunk uint32) int { return cmp.Compare(p.To-1, chunk) })
	return i
}

// inputDeadline returns the deadline for the chunks that follow those of a command, or 0 if none follow.
func inputDeadline(more bool, atUs int64) int64 {
	if !more {
		return 0
	}
	return atUs + inputTimeoutMs*1000
}

func checkPart(p *eventv1.ChunkPart) error {
	if !isBlob(p.GetManifest()) || p.Chunks == 0 || p.Chunks > MaxChunks {
		return malformed("a part of the input needs a manifest and 1 to %d chunks", MaxChunks)
	}
	return nil
}

// addChunks extends or ends the input of the first stage.
func (s State) addChunks(c *eventv1.AddChunks, atUs int64) (actors.Decision, error) {
	if c.Part != nil || c.More {
		if err := checkPart(c.Part); err != nil {
			return actors.Decision{}, err
		}
	}
	have := s.Input[len(s.Input)-1].To
	end := uint64(c.First) + uint64(c.Part.GetChunks())
	switch {
	case s.Phase > Completed:
		return actors.Decision{}, ErrEnded
	case s.hasPart(c):
		return actors.Decision{}, nil
	case s.InputDeadlineUs == 0:
		return actors.Decision{}, fmt.Errorf("%w: it is complete with %d chunks", ErrInputConflict, have)
	case c.First != have:
		return actors.Decision{}, fmt.Errorf("%w: it has %d chunks, and these begin at chunk %d",
			ErrInputConflict, have, c.First)
	case end > MaxStageChunks:
		return actors.Decision{}, malformed("%d chunks: want at most %d; use larger chunks", end, MaxStageChunks)
	case c.Part != nil && len(s.Input) >= MaxParts:
		return actors.Decision{}, malformed("the input has %d parts, which is the limit; add more chunks in each call",
			MaxParts)
	}
	fact := &eventv1.ChunksAdded{Part: c.Part, InputDeadlineUs: inputDeadline(c.More, atUs)}
	after, err := Evolve(s, fact)
	if err != nil {
		return actors.Decision{}, err
	}
	return actors.Decision{Facts: append([]events.Fact{fact}, after.conclude(false)...)}, nil
}

// hasPart reports whether the input already has the command's part and, if the command ends the
// input, has ended there.
func (s *State) hasPart(c *eventv1.AddChunks) bool {
	end := c.First + c.Part.GetChunks()
	endedThere := s.InputDeadlineUs == 0 && end == s.Input[len(s.Input)-1].To
	if !c.More && !endedThere {
		return false
	}
	if c.Part == nil {
		return true
	}
	i := findPart(s.Input, c.First)
	return i < len(s.Input) && s.Input[i].Range == Range{From: c.First, To: end} &&
		proto.Equal(s.Input[i].Manifest, c.Part.Manifest)
}

// expireInput fails a pipeline whose client has stopped adding chunks.
func (s State) expireInput(atUs int64) actors.Decision {
	switch {
	case s.Phase != Running || s.InputDeadlineUs == 0:
		return actors.Decision{}
	case atUs < s.InputDeadlineUs: // The client added chunks while the timer fired, or the clock was set back.
		return actors.Decision{Effects: []actors.Effect{s.inputTimer()}}
	}
	return decideFact(&eventv1.PipelineFailed{
		Detail: fmt.Sprintf("the input was not completed: no chunk has arrived for a day after the first %d", s.Chunks),
	})
}

// inputTimer returns the effect that sets the timer for the input's deadline, or cancels it.
func (s *State) inputTimer() actors.Effect {
	if s.Phase != Running || s.InputDeadlineUs == 0 {
		return actors.Disarm{}
	}
	return actors.Arm{
		AtUs: s.InputDeadlineUs, LongestMs: inputTimeoutMs,
		Command: &eventv1.Command{Kind: &eventv1.Command_ExpireInput{ExpireInput: &eventv1.ExpireInput{}}},
	}
}

// applyAdded appends a part to the current stage's input.
func (s State) applyAdded(f *eventv1.ChunksAdded) (State, error) {
	s.InputDeadlineUs = f.InputDeadlineUs
	if f.Part != nil {
		if f.Part.Chunks == 0 || uint64(s.Chunks)+uint64(f.Part.Chunks) > MaxStageChunks {
			return s, fmt.Errorf("pipeline %s: %w: a part of %d chunks after %d",
				s.ID, events.ErrMalformed, f.Part.Chunks, s.Chunks)
		}
		s.addPart(f.Part.Manifest, f.Part.Chunks)
	}
	s.fillWindow()
	return s, nil
}

// addPart appends in place, because copying the list for every part would make loading quadratic. An
// older state cannot see the new element, but of two successors of one state only the later is valid.
func (s *State) addPart(manifest *eventv1.BlobRef, chunks uint32) {
	s.Parts = append(s.Parts, Part{Range: Range{From: s.Chunks, To: s.Chunks + chunks}, Manifest: manifest})
	s.Chunks += chunks
	if s.Stage == 0 {
		s.Input = s.Parts
	}
}
