package host

import (
	"context"
	"crypto/sha256"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// pipelineRefusingLog fails the appends of pipelines while refusing is set.
type pipelineRefusingLog struct {
	events.Log
	refusing atomic.Bool
}

func (l *pipelineRefusingLog) Append(ctx context.Context, stream string, want events.Expect, drafts ...events.Draft) (events.Appended, error) {
	if l.refusing.Load() && strings.HasPrefix(stream, actors.PipelineType) {
		return events.Appended{}, errors.New("the test refuses this append")
	}
	return l.Log.Append(ctx, stream, want, drafts...)
}

func TestUndeliveredCorrectionIsRepeated(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"after an error": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log, store := &pipelineRefusingLog{Log: memlog.New()}, new(memBlobs)
				start := func(open Open) *fixture {
					f := newFixture(t, log, func(c *Config) {
						c.Rooms = rooms.Of
						c.Blobs = store
						c.Referee = spottingReferee{}
					})
					f.onDeliver = func(task actors.Task) { f.finish(task, "wrong") }
					f.host.Start(t.Context(), open)
					return f
				}
				f := start(Open{})
				f.addWorkers(2)
				refereed := policyForTest()
				refereed.Referee = eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM
				if err := f.submitPipelineUnder(refereed, "p", 1, true); err != nil {
					t.Fatal(err)
				}
				wrongJob := <-f.decided
				time.Sleep(time.Second)

				log.refusing.Store(true)
				review := &eventv1.ReviewJob{Spots: make([]byte, job.SeedSize)}
				f.mustDo(wrongJob, &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: review}})
				time.Sleep(time.Second)
				if n := countEvents(t, log, "CorrectionDelivered"); n > 0 {
					t.Error("the delivery was recorded although it has failed")
				}
				log.refusing.Store(false)
				if restart {
					f.close()
					f = start(Open{Corrected: []string{wrongJob.ID}})
				}
				defer f.closeInBubble()
				time.Sleep(2 * failurePause)

				state, _, err := f.host.Inspect(t.Context(), actors.PipelineAddress(events.DeriveEntityID([]byte("p"))))
				if err != nil {
					t.Fatal(err)
				}
				if p := state.(pipeline.State); [32]byte(p.Outputs()[0].Sha256) != sha256.Sum256([]byte("right")) {
					t.Error("the pipeline still has the wrong output")
				}
				if n := countEvents(t, log, "CorrectionDelivered"); n != 1 {
					t.Errorf("the delivery was recorded %d times", n)
				}
			})
		})
	}
}
