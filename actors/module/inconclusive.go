package module

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Inconclusive reports whether a refusal describes the orchestrator's machine instead of the module: the trial ran
// out of time, memory or disk space. Rules before version 5 recorded such refusals.
//
// Replays depend on this function, so its texts are those of the releases that wrote them and MUST NOT change.
func Inconclusive(code, detail string) bool {
	switch code {
	case "timeout":
		return true
	case "memory", "too_large": // The linter uses these codes too.
		return strings.Contains(detail, "sandbox: ")
	case "compile", "abi":
		signs := []string{"out of memory", "annot allocate memory", "no space left on device", "disk quota exceeded"}
		return slices.ContainsFunc(signs, func(sign string) bool { return strings.Contains(detail, sign) })
	}
	return false
}

// decideV5 is like [Decide], but it ignores an inconclusive refusal in the state, and records no new one.
func decideV5(s State, cmd *eventv1.Command) (actors.Decision, error) {
	if Inconclusive(s.Refused.GetCode(), s.Refused.GetDetail()) {
		s.Refused = nil
	}
	d, err := Decide(s, cmd)
	if c := cmd.GetRefuseModule(); Inconclusive(c.GetCode(), c.GetDetail()) {
		d.Facts = nil
	}
	return d, err
}
