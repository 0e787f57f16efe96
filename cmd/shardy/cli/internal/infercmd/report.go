package infercmd

import (
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

// report prints a message, which --json lists among the notes. Unlike a note, it is printed after any number of others.
func report(a *core.App, text string) {
	a.Notes = append(a.Notes, text)
	a.Logf("%s", text)
}

// warn reports reasons why the results may differ from those of the model's own framework.
func warn(a *core.App, warnings ...string) {
	for _, text := range warnings {
		report(a, "warning: "+text)
	}
}

// reportSkipped lists the samples that could not be read. noun says what they are.
func reportSkipped(a *core.App, s *dataset.Samples, noun string) {
	for _, skipped := range s.Skipped {
		report(a, "skipped: "+skipped.Reason.Error())
	}
	if n := len(s.Skipped); n > 0 {
		a.Logf("%d of %s skipped", n, phrase.Count(s.Count+n, noun))
	}
}
