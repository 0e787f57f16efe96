package auditcmd

import (
	"fmt"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections"
)

// foreignText describes the records that an audit has skipped, or returns "" if there are none.
func foreignText(f projections.Foreign) string {
	if f.Events == 0 {
		return ""
	}
	return fmt.Sprintf("%s in %s of other applications", phrase.Count(int64(f.Events), "event"), phrase.Count(int64(f.Streams), "stream"))
}

// retentionLines returns the warnings about limits on Shardy's streams.
func retentionLines(r projections.Retention) []string {
	lines := r.Warnings()
	for i := range lines {
		lines[i] = "warning: " + lines[i]
	}
	return lines
}
