package declare

import (
	"fmt"

	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// CheckContentSize refuses new work whose content may be too large for a member with the given rules, which
// transfers content only in one piece. spec may be nil.
func CheckContentSize(spec *eventv1.JobSpec, rules uint32) error {
	if rules >= blocks.Rules {
		return nil
	}
	if max(spec.GetInput().GetSize(), spec.GetOutput().GetMaxBytes()) > blocks.MaxWhole {
		return fmt.Errorf("an input or an output limit above 64 MiB: %w", ErrUpgrading)
	}
	var shared uint64
	for _, blob := range spec.GetShared() {
		shared += min(blob.GetSize(), blocks.MaxBytes) // The spec has not been checked, and the sum must not overflow.
	}
	if shared > blocks.MaxSmallShared || len(spec.GetShared()) > blocks.MaxSmallSharedBlobs {
		return fmt.Errorf("shared data above 1 GiB or in more than %d blobs: %w", blocks.MaxSmallSharedBlobs, ErrUpgrading)
	}
	return nil
}
