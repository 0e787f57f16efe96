package workcmd

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestDeletionExplainsMoreErasedThanReleased(t *testing.T) {
	for erased, want := range map[uint64]bool{3: false, 9: true} {
		var out strings.Builder
		err := printDeletion(&core.App{Out: &out}, &operatorv1.Deletion{Totals: &eventv1.DeletionTotals{ReleasedBlobs: 3, ErasedBlobs: erased}})
		if err != nil || strings.Contains(out.String(), "outside the tenant's quota") != want {
			t.Errorf("got %v and\n%s", err, &out)
		}
	}
}
