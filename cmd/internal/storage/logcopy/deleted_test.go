package logcopy

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestCopyAcceptsDeletedManifest(t *testing.T) {
	from := newSide("server", new(fault))
	x := newFixture(t, from)
	record := func(at actors.Address, facts ...events.Fact) {
		drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte(at.Stream()))}, facts)
		must(t, err)
		_, err = from.Log.Append(t.Context(), at.Stream(), events.Any, drafts...)
		must(t, err)
	}
	sum := events.NewBlob([]byte("a manifest")).Sum()
	record(actors.PipelineAddress(events.DeriveEntityID()), &eventv1.StageStarted{Manifest: &eventv1.BlobRef{Sha256: sum[:]}})
	to := newSide("plain", new(fault))
	if _, err := x.copy(from, to); !errors.Is(err, events.ErrNotFound) {
		t.Fatalf("with a missing manifest: %v", err)
	}
	from, to = newSide("server", new(fault)), newSide("plain", new(fault))
	x = newFixture(t, from)
	record(actors.PipelineAddress(events.DeriveEntityID()), &eventv1.StageStarted{Manifest: &eventv1.BlobRef{Sha256: sum[:]}})
	record(deletion.Address(1), &eventv1.DeletionRequested{Number: 1}, &eventv1.ErasureAnnounced{Sha256: [][]byte{sum[:]}, Last: true}, &eventv1.ErasureDecided{})
	_, err := x.copy(from, to)
	must(t, err)
	x.checkMoved(from, to)
}

func TestMoveBackErasesWhatWasDeletedMeanwhile(t *testing.T) {
	for _, kinds := range [][2]string{{"local", "plain"}, {"local", "server"}, {"server", "local"}} {
		old, current := newSide(kinds[0], new(fault)), newSide(kinds[1], new(fault))
		x := newFixture(t, old)
		_, err := x.copy(old, current)
		must(t, err)
		sum := events.NewBlob(x.content[0]).Sum()
		x.content = x.content[1:]
		_, err = old.Log.(events.Stager).Staged(t.Context(), sum)
		must(t, err)
		drafts, err := events.Encode(events.Origin{ID: events.NewCommandID(sum[:])}, []events.Fact{
			&eventv1.DeletionRequested{Number: 1},
			&eventv1.ErasureAnnounced{Sha256: [][]byte{sum[:]}, Last: true},
			&eventv1.ErasureDecided{},
		})
		must(t, err)
		_, err = current.Log.Append(t.Context(), deletion.Address(1).Stream(), events.Any, drafts...)
		must(t, err)
		_, err = x.copy(current, old)
		must(t, err)
		x.checkMoved(current, old)
		if _, err := old.Log.(events.Stager).Staged(t.Context(), sum); !errors.Is(err, events.ErrNotFound) {
			t.Errorf("%v: a read of the deleted content returns %v", kinds, err)
		}
	}
}
