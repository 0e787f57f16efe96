package workcmd

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// agreedDiagnosis returns the diagnosis on which the replicas of a dead letter agree, or nil.
func agreedDiagnosis(j *operatorv1.Job) *eventv1.Diagnosis {
	var results []quorum.Result
	for _, r := range j.Replicas {
		results = append(results, quorum.Result{Slot: r.Slot, Worker: r.Worker, Group: r.Group, Diagnosis: r.Diagnosis})
	}
	return quorum.AgreedDiagnosis(results, j.DeadLetter.GetAgreeing())
}

// printStandardError prints a program's standard error, if there is any, as an indented block.
func printStandardError(a *core.App, text string) error {
	if text == "" {
		return nil
	}
	lines := []string{"", "standard error:"}
	for line := range strings.Lines(strings.ReplaceAll(text, "\t", "    ")) {
		lines = append(lines, "  "+strings.TrimSuffix(line, "\n"))
	}
	return a.PrintLines(lines...)
}
