package logcopy_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// permanentLog claims the limits of EventStoreDB.
type permanentLog struct{ events.Log }

func (permanentLog) DropsPermanently() bool           { return true }
func (permanentLog) FinishDrop(context.Context) error { return nil }

func TestPermanentTargetRefusesWorkThatRanAgainAfterItsDrop(t *testing.T) {
	job, pipeline := actors.JobAddress(strings.Repeat("1", events.EntityIDLen)), actors.PipelineAddress(strings.Repeat("2", events.EntityIDLen))
	other := actors.JobAddress(strings.Repeat("3", events.EntityIDLen))
	for later, want := range map[actors.Address]error{job: logcopy.ErrRefused, pipeline: logcopy.ErrRefused, other: nil} {
		source := memlog.New()
		record := func(at actors.Address, fact events.Fact) {
			origin := events.Origin{ID: events.NewCommandID([]byte(at.Stream())), Command: new(eventv1.Command), Rules: actors.Rules}
			drafts, err := events.Encode(origin, []events.Fact{fact})
			if err == nil {
				_, err = source.Append(t.Context(), at.Stream(), events.Absent, drafts...)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		record(actors.HorizonAddress, &eventv1.HorizonMoved{Jobs: []string{job.ID}, Streams: []string{pipeline.Stream()}})
		record(later, new(eventv1.ContentDeleted))
		target := logcopy.Side{Log: permanentLog{memlog.New()}, Name: "the database"}
		if err := logcopy.CheckDrops(target, "the backup", source.ReadAll(t.Context(), 0, events.Filter{})); !errors.Is(err, want) {
			t.Errorf("%s begins after the drop: got %v, want %v", later.Stream(), err, want)
		}
	}
}
