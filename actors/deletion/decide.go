package deletion

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide returns the fact for a command. A command names the step that its sender expects, and is
// refused with ErrStale at any other step, so no step is recorded twice.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	fact, err := s.decide(cmd)
	if err != nil {
		return actors.Decision{}, err
	}
	if _, err := Evolve(s, fact); err != nil {
		return actors.Decision{}, err
	}
	return actors.Decision{Facts: []events.Fact{fact}}, nil
}

func (s *State) decide(cmd *eventv1.Command) (events.Fact, error) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_RequestDeletion:
		return s.request(k.RequestDeletion.GetRequest(), cmd.AtUs)
	case *eventv1.Command_StartDeletion:
		c := k.StartDeletion
		return expect(&eventv1.DeletionStarted{Node: c.GetNode()}, s.Phase != Absent && s.Phase != Finished &&
			c.GetPrevious() == s.Node)
	case *eventv1.Command_AnnounceErasure:
		c := k.AnnounceErasure
		next := s.at(Running, c.GetNode(), c.GetRound()-1) || s.at(Announcing, c.GetNode(), c.GetRound())
		return expect(&eventv1.ErasureAnnounced{Sha256: c.GetSha256(), Last: c.GetLast()}, next &&
			int(c.GetFirst()) == len(s.Sums))
	case *eventv1.Command_AcknowledgeErasure:
		c := k.AcknowledgeErasure
		return expect(&eventv1.ErasureAcknowledged{Node: c.GetNode()}, s.at(Announced, s.Node, c.GetRound()) &&
			!slices.Contains(s.Acknowledged, c.GetNode()))
	case *eventv1.Command_DecideErasure:
		c := k.DecideErasure
		return expect(&eventv1.ErasureDecided{
			Spared:      c.GetSpared(),
			ErasedBytes: c.GetErasedBytes(),
			Totals:      c.GetTotals(),
		}, s.at(Announced, c.GetNode(), c.GetRound()))
	case *eventv1.Command_CompleteErasure:
		c := k.CompleteErasure
		return expect(&eventv1.ErasureCompleted{Incomplete: c.GetIncomplete()}, s.at(Erasing, c.GetNode(), c.GetRound()))
	case *eventv1.Command_FinishDeletion:
		totals := cmp.Or(proto.CloneOf(k.FinishDeletion.GetTotals()), new(eventv1.DeletionTotals))
		if !k.FinishDeletion.GetIncomplete() {
			totals.ErasedBlobs = 0
			totals.ErasedBytes = 0
		}
		s.restoreCounted(totals)
		totals.ErasedBlobs += s.ErasedBlobs
		totals.ErasedBytes += s.ErasedBytes
		incomplete := s.incomplete || k.FinishDeletion.GetIncomplete()
		return expect(&eventv1.DeletionFinished{Totals: totals, AtUs: cmd.AtUs, Incomplete: incomplete},
			s.at(Running, k.FinishDeletion.GetNode(), s.Round))
	}
	return nil, fmt.Errorf("deletion: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
}

// restoreCounted corrects totals from an index that has read the pipelines only after their manifests were erased.
func (s *State) restoreCounted(totals *eventv1.DeletionTotals) {
	if blobsIn(s.counted) <= blobsIn(totals) {
		return
	}
	totals.ReleasedBlobs = s.counted.ReleasedBlobs
	totals.ReleasedBytes = s.counted.ReleasedBytes
	totals.KeptBlobs = s.counted.KeptBlobs
	totals.KeptBytes = s.counted.KeptBytes
}

func (s *State) at(phase Phase, node string, round uint32) bool {
	return s.Phase == phase && s.Node == node && s.Round == round
}

func expect(fact events.Fact, due bool) (events.Fact, error) {
	if !due {
		return nil, ErrStale
	}
	return fact, nil
}

func (s *State) request(r *eventv1.DeletionRequested, atUs int64) (events.Fact, error) {
	ofWork := r.GetScope() == eventv1.DeletionScope_DELETION_SCOPE_JOB ||
		r.GetScope() == eventv1.DeletionScope_DELETION_SCOPE_PIPELINE
	switch {
	case s.Phase != Absent:
		return nil, ErrTaken
	case r.GetNumber() == 0 || Address(r.Number).ID != s.ID:
		return nil, fmt.Errorf("%w: %s is not the id of deletion %d", ErrInvalid, s.ID, r.GetNumber())
	case r.Scope == 0 || eventv1.DeletionScope_name[int32(r.Scope)] == "":
		return nil, fmt.Errorf("%w: scope %d is unknown", ErrInvalid, r.Scope)
	case r.Tenant == "" && !IsCleanup(r) || ofWork && events.CheckEntityID(r.Work) != nil:
		return nil, fmt.Errorf("%w: its tenant or its work is missing", ErrInvalid)
	case max(len(r.Tenant), len(r.By), len(r.Reason)) > MaxText:
		return nil, fmt.Errorf("%w: tenant, by and reason: want at most %d bytes", ErrInvalid, MaxText)
	}
	fact := proto.CloneOf(r)
	fact.AtUs = atUs
	return fact, nil
}
