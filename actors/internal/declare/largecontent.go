package declare

import (
	"fmt"

	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// CheckContentSize refuses new work whose input or output may be too large for a member with the given rules, which
// transfers content only in one piece. spec may be nil.
func CheckContentSize(spec *eventv1.JobSpec, rules uint32) error {
	if rules < blocks.Rules && max(spec.GetInput().GetSize(), spec.GetOutput().GetMaxBytes()) > blocks.MaxWhole {
		return fmt.Errorf("an input or an output limit above 64 MiB: %w", ErrUpgrading)
	}
	return nil
}
