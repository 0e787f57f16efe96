package auditcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/verification"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/openwork"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// showPipeline is "audit explain" for a pipeline.
func showPipeline(ctx context.Context, a *core.App, from logcmd.Flags, text string) error {
	story, err := explainPipeline(ctx, a, from, text)
	if err != nil {
		return err
	}
	switch {
	case a.JSON:
		err = a.PrintJSON(story)
	case from.IsSet():
		err = a.PrintLines(story.Lines()...)
	default:
		err = a.PrintLines(append(story.Lines(), "It comes from the orchestrator. To verify it, give --data-dir or --log.")...)
	}
	if err == nil && story.DroppedJobs > 0 && story.Faults == 0 {
		err = core.Exitf(core.ExitFailed, "the pipeline cannot be verified, because its jobs were dropped from the log")
	}
	if err == nil && from.IsSet() && !story.Verified {
		err = core.Exitf(core.ExitFailed, "the pipeline's records have %d faults, and %d commands are undecidable", story.Faults, story.Undecidable)
	}
	return err
}

func explainPipeline(ctx context.Context, a *core.App, from logcmd.Flags, text string) (story *audit.PipelineStory, err error) {
	if !from.IsSet() {
		return fetchStatement(ctx, a, text)
	}
	log, err := openForAudit(ctx, &from, backup.ReplicaConfig{Content: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	id, err := log.completeID(ctx, actors.PipelineType, &eventv1.PipelineSubmitted{}, text)
	if err != nil {
		return nil, err
	}
	story, err = audit.ExplainPipeline(ctx, log, id)
	if err != nil || !story.Verified {
		return story, err
	}
	mark, err := readMark(ctx, log, id)
	story.SuspectChunks = mark.Chunks
	story.Statement = mark.Qualify(story.Statement, id)
	return story, err
}

// readMark finds the workers that were caught since a pipeline's submission, with the orchestrator's own projection.
func readMark(ctx context.Context, log audit.Log, id string) (mark verification.Mark, err error) {
	stream := logread.Required(log, actors.PipelineAddress(id).Stream())
	s, err := logread.Fold(ctx, stream, pipeline.EntityType.Zero(id), pipeline.EntityType.Evolve)
	if err != nil {
		return mark, err
	}
	submission, _, err := stream.First(ctx)
	if err != nil {
		return mark, err
	}
	work, err := openwork.Open(ctx, "", log, openwork.Options{})
	if err != nil {
		return mark, err
	}
	for r, err := range projections.OwnRecords(log.ReadAll(ctx, max(submission.Pos, work.Position()), work.Filter())) {
		if err == nil {
			err = work.Apply(ctx, []events.Record{r}, r.Pos)
		}
		if err != nil {
			return mark, fmt.Errorf("look for caught workers: %w", err)
		}
	}
	caught, _ := work.Caught(submission.Pos)
	return verification.MarkOfPipeline(&s, caught), nil
}

// fetchStatement returns a story that has only the orchestrator's statement.
func fetchStatement(ctx context.Context, a *core.App, text string) (*audit.PipelineStory, error) {
	api, err := a.Dial()
	if err != nil {
		return nil, err
	}
	id, err := api.ResolvePipeline(ctx, text)
	if err != nil {
		return nil, err
	}
	res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
	if err != nil {
		return nil, err
	}
	p := res.GetPipeline()
	s := audit.StatementOf(id, phrase.Of(p.GetState()), p.GetSample())
	s.Statement = cmp.Or(p.GetStatement(), s.Statement)
	return &audit.PipelineStory{
		PipelineStatement: s,
		SuspectChunks:     p.GetSuspectChunks(),
		Draws:             []audit.SampleDraw{},
		Found:             []audit.Divergence{},
	}, nil
}
