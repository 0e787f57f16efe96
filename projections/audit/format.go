package audit

import (
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
)

func resultText(r *auditv1.Result) string {
	return fmt.Sprintf("%s (%s, %d fuel)", checksumText(r.GetChecksum()), narrate.RunStatus(r.GetStatus(), r.GetMisfit()), r.GetFuel())
}

// checksumText formats a result's checksum, which is empty if it was withheld.
func checksumText(sum []byte) string {
	if len(sum) == 0 {
		return "a withheld value"
	}
	return "value " + shortHex(sum)
}

func workerText(key []byte, group string) string {
	if group == "" {
		return "worker " + shortHex(key)
	}
	return fmt.Sprintf("worker %s of group %q", shortHex(key), group)
}

// shortHex abbreviates a hash or key to its first eight bytes.
func shortHex(b []byte) string {
	if len(b) == 0 {
		return "(none)"
	}
	return phrase.ShortHex(b, 8)
}

// capitalise turns a clause, which starts with an ASCII letter, into the start of a sentence.
func capitalise(clause string) string { return strings.ToUpper(clause[:1]) + clause[1:] }

func formatTime(us int64) string {
	return time.UnixMicro(us).UTC().Format("2006-01-02 15:04:05.000 UTC")
}

// formatElapsed formats a duration that is given in microseconds.
func formatElapsed(us int64) string {
	d := time.Duration(us) * time.Microsecond
	switch {
	case d < 0:
		return d.String()
	case d < time.Second:
		return fmt.Sprintf("%.0f ms", float64(us)/1000)
	case d < time.Minute:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return d.Round(time.Second).String()
}
