package quorum

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These are the limits of a diagnosis, in bytes.
const (
	MaxCause  = 256
	MaxStderr = 2048
)

// omission replaces the middle of a text that is too long.
const omission = "[...]"

// NewDiagnosis returns a diagnosis that passes [CheckDiagnosis] whatever the texts are, and is safe
// to print. It returns nil for a run that succeeded, or if both texts are empty.
func NewDiagnosis(status eventv1.ResultStatus, cause, stderr string) *eventv1.Diagnosis {
	if status == eventv1.ResultStatus_RESULT_STATUS_OK || cause == "" && stderr == "" {
		return nil
	}
	return &eventv1.Diagnosis{
		Cause:  clipMiddle(printable(strings.ReplaceAll(cause, "\n", " ")), MaxCause, omission),
		Stderr: clipMiddle(printable(strings.ReplaceAll(stderr, "\r\n", "\n")), MaxStderr, "\n"+omission+"\n"),
	}
}

// printable replaces the characters that could control a terminal or reorder its text, and invalid
// UTF-8, with question marks.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
}

// clipMiddle shortens s to limit bytes by replacing its middle with gap. The beginning gets only a
// quarter of the space, because programs usually report the error last.
func clipMiddle(s string, limit int, gap string) string {
	if len(s) <= limit {
		return s
	}
	head := limit / 4
	tail := len(s) - (limit - head - len(gap))
	return strings.ToValidUTF8(s[:head]+gap+s[tail:], "")
}

// CheckDiagnosis returns an error if d exceeds its limits or is set for a run that succeeded.
func CheckDiagnosis(status eventv1.ResultStatus, d *eventv1.Diagnosis) error {
	if d != nil && (status == eventv1.ResultStatus_RESULT_STATUS_OK ||
		len(d.Cause) > MaxCause || len(d.Stderr) > MaxStderr || !utf8.ValidString(d.Cause) || !utf8.ValidString(d.Stderr)) {
		return fmt.Errorf("diagnosis: want a failed run, with at most %d bytes of UTF-8 as the cause and %d as standard error", MaxCause, MaxStderr)
	}
	return nil
}

// AgreedDiagnosis returns the diagnosis that the most identity groups sent, among the results of
// the agreeing slots. The earlier result wins a tie. It returns nil if there is no diagnosis.
func AgreedDiagnosis(results []Result, agreeing []uint32) (best *eventv1.Diagnosis) {
	results = slices.DeleteFunc(slices.Clone(results), func(r Result) bool {
		return r.Diagnosis == nil || !slices.Contains(agreeing, r.Slot)
	})
	most := 0
	for _, candidate := range results {
		d := candidate.Diagnosis
		same := slices.DeleteFunc(slices.Clone(results), func(r Result) bool {
			return r.Diagnosis.Cause != d.Cause || r.Diagnosis.Stderr != d.Stderr
		})
		groups := 0
		for i := range same {
			if isIndependent(same, i) {
				groups++
			}
		}
		if groups > most {
			best, most = d, groups
		}
	}
	return best
}
