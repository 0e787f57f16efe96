package deletion_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func hashes(first ...byte) (sums [][]byte) {
	for _, b := range first {
		sums = append(sums, bytes.Repeat([]byte{b}, 32))
	}
	return sums
}

// TestEachStepIsRecordedOnceAndInOrder tries all other commands of a deletion before each of its steps.
func TestEachStepIsRecordedOnceAndInOrder(t *testing.T) {
	steps := []*eventv1.Command{
		{Kind: &eventv1.Command_RequestDeletion{RequestDeletion: &eventv1.RequestDeletion{Request: &eventv1.DeletionRequested{
			Number: 7, Scope: eventv1.DeletionScope_DELETION_SCOPE_TENANT, Tenant: "acme",
		}}}},
		{Kind: &eventv1.Command_StartDeletion{StartDeletion: &eventv1.StartDeletion{Node: "a"}}},
		{Kind: &eventv1.Command_AnnounceErasure{AnnounceErasure: &eventv1.AnnounceErasure{Node: "a", Round: 1, Sha256: hashes(1, 2)}}},
		{Kind: &eventv1.Command_AnnounceErasure{AnnounceErasure: &eventv1.AnnounceErasure{Node: "a", Round: 1, First: 2, Sha256: hashes(3), Last: true}}},
		{Kind: &eventv1.Command_AcknowledgeErasure{AcknowledgeErasure: &eventv1.AcknowledgeErasure{Node: "b", Round: 1}}},
		{Kind: &eventv1.Command_StartDeletion{StartDeletion: &eventv1.StartDeletion{Node: "b", Previous: "a"}}},
		{Kind: &eventv1.Command_DecideErasure{DecideErasure: &eventv1.DecideErasure{Node: "b", Round: 1, Spared: []uint32{1}, ErasedBytes: 9}}},
		{Kind: &eventv1.Command_CompleteErasure{CompleteErasure: &eventv1.CompleteErasure{Node: "b", Round: 1}}},
		{Kind: &eventv1.Command_FinishDeletion{FinishDeletion: &eventv1.FinishDeletion{Node: "b"}}},
	}
	const takeover = 5 // It is allowed at any step of the first member.
	entity := deletion.EntityType.Open(deletion.Address(7).ID)
	for i, due := range steps {
		for k, other := range steps {
			_, err := entity.Decide(actors.Rules, other)
			if k != i && k != takeover && !errors.Is(err, deletion.ErrStale) && !errors.Is(err, deletion.ErrTaken) {
				t.Errorf("command %d at step %d: %v", k, i, err)
			}
		}
		d, err := entity.Decide(actors.Rules, due)
		if err != nil || entity.Evolve(d.Facts[0]) != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		if s := entity.State().(deletion.State); s.Phase == deletion.Erasing && (len(s.Sums) != 2 || s.Sums[0][0] != 1 || s.Sums[1][0] != 3) {
			t.Errorf("%x are erased", s.Sums)
		}
	}
	if got := entity.State().(deletion.State).Outcome.Totals; got.ErasedBlobs != 2 || got.ErasedBytes != 9 {
		t.Errorf("the totals are %v", got)
	}
}

func TestMalformedListsAreRefused(t *testing.T) {
	s := deletion.State{Phase: deletion.Announced, Sums: make([][32]byte, 2)}
	for _, spared := range [][]uint32{{2}, {1, 0}, {0, 0}} {
		if _, err := deletion.Evolve(s, &eventv1.ErasureDecided{Spared: spared}); !errors.Is(err, deletion.ErrInvalid) {
			t.Errorf("spared %v: %v", spared, err)
		}
	}
	if _, err := deletion.Evolve(s, &eventv1.ErasureAnnounced{Sha256: [][]byte{{1}}}); !errors.Is(err, deletion.ErrInvalid) {
		t.Errorf("a short hash: %v", err)
	}
}
