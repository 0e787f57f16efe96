package verification

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// A Mark counts the unchecked outcomes of a pipeline that depend on caught workers.
type Mark struct {
	Chunks  uint32
	Workers [][]byte
	deleted bool // The pipeline cannot be repaired, but its user may have kept the output.
}

// MarkOfPipeline returns the mark of a pipeline. Only a completed one is marked.
func MarkOfPipeline(s *pipeline.State, caught [][]byte) (m Mark) {
	if s.Phase == pipeline.Completed {
		m.deleted = s.Deleted != nil
		m.Chunks, m.Workers = s.Suspects(caught)
	}
	return m
}

// Qualify adds the mark to the statement of the pipeline with the given ID.
func (m Mark) Qualify(statement, id string) string {
	if m.Chunks == 0 {
		return statement
	}
	remedy := "run shardy pipeline recheck " + id
	if m.deleted {
		remedy = "its content is deleted, so submit it again"
	}
	return fmt.Sprintf("%s; but it has %s of %s caught or banned since then: %s",
		statement, phrase.Count(int(m.Chunks), "unchecked result"), phrase.Count(len(m.Workers), "worker"), remedy)
}
