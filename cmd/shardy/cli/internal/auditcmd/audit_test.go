package auditcmd

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/projections/audit"
)

func TestErasedStatesDoNotPointToTheDeletionList(t *testing.T) {
	for segments, want := range map[uint64]bool{0: true, 5: false} {
		if text := deletedText(audit.Evidence{Deleted: 8, Segments: segments}); strings.Contains(text, "deletion list") != want {
			t.Errorf("%d segments: %s", segments, text)
		}
	}
}
