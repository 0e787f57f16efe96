package host

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestLargeContentWaitsForUpgrade(t *testing.T) {
	commands := func(size uint64) []*eventv1.Command {
		output := &eventv1.JobSpec{Output: &eventv1.OutputSpec{MaxBytes: size}}
		input := &eventv1.JobSpec{Input: &eventv1.BlobRef{Size: size}}
		stages := &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{}, {Template: output}}}
		return []*eventv1.Command{
			{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: output}}},
			{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: input}}},
			{Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: &eventv1.SubmitPipeline{Spec: stages}}},
			{Kind: &eventv1.Command_ResumePipeline{ResumePipeline: &eventv1.ResumePipeline{Template: output}}},
		}
	}
	for _, cmd := range commands(blocks.MaxWhole + 1) {
		if err := catalog.Downgrade(cmd, blocks.Rules-1); !errors.Is(err, ErrUpgrading) {
			t.Errorf("%v: %v", cmd, err)
		}
	}
	for _, cmd := range commands(blocks.MaxWhole) {
		if err := catalog.Downgrade(cmd, blocks.Rules-1); err != nil {
			t.Errorf("%v: %v", cmd, err)
		}
	}
	for blobs, size := range map[int]uint64{blocks.MaxSmallSharedBlobs + 1: 1, 2: blocks.MaxSmallShared/2 + 1} {
		spec := &eventv1.JobSpec{Shared: slices.Repeat([]*eventv1.BlobRef{{Size: size}}, blobs)}
		cmd := &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec}}}
		if before, after := catalog.Downgrade(cmd, blocks.Rules-1), catalog.Downgrade(cmd, blocks.Rules); !errors.Is(before, ErrUpgrading) || after != nil {
			t.Errorf("%d shared blobs of %d bytes: %v before the upgrade, and %v after it", blobs, size, before, after)
		}
	}
	announce := &eventv1.Command{Kind: &eventv1.Command_AnnounceResult{AnnounceResult: &eventv1.AnnounceResult{}}}
	if err := catalog.Downgrade(announce, blocks.Rules-1); !errors.Is(err, assignment.ErrCannotAnnounce) {
		t.Errorf("an announcement: %v", err)
	}
}

func TestLaterStageHasTheInputLimitOfItsJobs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 1, func(c *Config) { c.Policy = policy.Default })
		defer u.close()
		half := &eventv1.BlobRef{Size: blocks.MaxWhole/2 + 1}
		refuses := func(hasProof bool, cause string) {
			for _, x := range []actors.GatherStage{
				{Outputs: []*eventv1.BlobRef{{Size: blocks.MaxWhole + 1}}},
				{Outputs: []*eventv1.BlobRef{half, half}, Recut: true},
				{Outputs: []*eventv1.BlobRef{half, half}, Reduce: true},
			} {
				x.HasProof = hasProof
				if err := u.members[0].host.chunks.gather(x); err == nil || !strings.Contains(err.Error(), cause) {
					t.Errorf("%+v: %v", x, err)
				}
			}
		}
		refuses(true, "a job with a proof is 67108864")
		u.rules = blocks.Rules - 1
		u.place()
		refuses(false, "are upgraded is 67108864")
	})
}
