package provenance

import (
	"fmt"
	"strconv"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// An Error is the reason why a statement was not confirmed. Its text has no content of any file.
type Error struct {
	// Differs says that the statement is false. Otherwise, this release or this machine cannot tell.
	Differs bool
	text    string
}

func (e *Error) Error() string { return e.text }

// FailureReason returns the reason for --json.
func (e *Error) FailureReason() string {
	if e.Differs {
		return "DIFFERENCE"
	}
	return "NOT_CHECKED"
}

// Differencef returns the error for a false statement.
func Differencef(format string, args ...any) error {
	return &Error{Differs: true, text: fmt.Sprintf(format, args...)}
}

// Uncheckedf returns the error for a statement that cannot be checked.
func Uncheckedf(format string, args ...any) error { return &Error{text: fmt.Sprintf(format, args...)} }

// A Report describes a check that has found no difference.
type Report struct {
	Inputs             []string `json:"inputs"` // set by the caller of Verify
	Outputs            []string `json:"outputs"`
	Chunks             int      `json:"chunks"`
	Checked            int      `json:"checked"`
	Omitted            int      `json:"omitted"`
	MaxWrongPerMillion uint32   `json:"max_wrong_per_million"`
	Additional         int      `json:"additional,omitempty"` // omitted and named chunks that were computed besides the sample
	Statement          string   `json:"statement"`
	Unchecked          []string `json:"unchecked,omitempty"`
	Notes              []string `json:"notes,omitempty"`
}

// conclude sets the bound and the statement. joins says that a stage joins the outputs of the chunks.
func (r *Report) conclude(joins bool) {
	r.MaxWrongPerMillion = sample.Bound(uint32(r.Chunks), uint32(r.Checked), firstDraw)
	r.Statement = fmt.Sprintf("computed %d of %s", r.Checked, phrase.Count(r.Chunks, "chunk"))
	const perTenthOfPercent = sample.Unbounded / 1000
	tenths := (r.MaxWrongPerMillion + perTenthOfPercent - 1) / perTenthOfPercent // Rounding down would claim too much.
	switch r.MaxWrongPerMillion {
	case 0:
		r.Statement += ", 0 wrong: this machine has confirmed them all"
	case sample.Unbounded:
		r.Statement += " at random, 0 wrong, which is too few for a bound: raise --sample"
	default:
		r.Statement += fmt.Sprintf(" at random, 0 wrong: fewer than %s%% are wrong, with %d%% confidence",
			strconv.FormatFloat(float64(tenths)/10, 'f', -1, 64), sample.ConfidencePercent)
	}
	if r.Additional > 0 {
		r.Statement += "; also confirmed " + phrase.Count(r.Additional, "omitted or named chunk")
	}
	if joins && r.Checked < r.Chunks {
		r.Statement += "; the stages that join their outputs were computed in full, but one wrong chunk can change the whole result"
	}
}
