package leaderboard

import (
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const maxRuns = 10

// A Run is the part of a pipeline that anyone may see.
type Run struct {
	Title         string
	Stage, Stages uint32 // The first stage is 1.
	Done, Chunks  uint64 // in the current stage
	Growing       bool   // whether more chunks may follow
}

// PublicRuns returns the first few pipelines that are running, have a title and are in no pool. Anyone could also learn
// those titles by connecting as a worker.
func PublicRuns(pipelines []readmodel.PipelineRow) (runs []Run) {
	for _, p := range pipelines {
		title := safetext.Title.OrEmpty(p.Title)
		if title == "" || p.Pool != "" || p.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
			continue
		}
		runs = append(runs, Run{
			Title:   title,
			Stage:   p.Stage + 1,
			Stages:  p.Stages,
			Done:    uint64(p.Settled),
			Chunks:  uint64(p.Chunks),
			Growing: p.MoreChunks,
		})
	}
	return runs[:min(len(runs), maxRuns)]
}
