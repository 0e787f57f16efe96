package inference

import (
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// report prints a message, which --json lists among the notes. Unlike a note, it is printed after any number of others.
func report(ws *submit.Workspace, text string) {
	ws.Notes = append(ws.Notes, text)
	ws.Logf("%s", text)
}

// warn reports reasons why the results may differ from those of the model's own framework.
func warn(ws *submit.Workspace, warnings ...string) {
	for _, text := range warnings {
		report(ws, "warning: "+text)
	}
}

// reportSkipped lists the samples that could not be read. noun says what they are.
func reportSkipped(ws *submit.Workspace, s *dataset.Samples, noun string) {
	for _, skipped := range s.Skipped {
		report(ws, "skipped: "+skipped.Reason.Error())
	}
	if n := len(s.Skipped); n > 0 {
		ws.Logf("%d of %s skipped", n, phrase.Count(s.Count+n, noun))
	}
}
