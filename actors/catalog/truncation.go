package catalog

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
)

var horizonStream = actors.HorizonAddress.Stream()

// TruncatedBefore returns the type of the facts before which the horizon may truncate a stream. The stream can be replayed
// from such a fact. ok is false if the stream is never truncated.
//
// The horizon makes no other truncation, the audit accepts no other, and a copy of the log looks for no other.
func TruncatedBefore(stream string) (factType string, ok bool) {
	entityType, id, _ := strings.Cut(stream, "-")
	switch {
	case entityType == actors.WorkerType:
		return "WorkerSnapshotTaken", true
	case entityType == actors.ShardType:
		return "ShardTaken", true
	case entityType == actors.AllowanceType && strings.HasSuffix(id, allowance.BalancesSuffix):
		return "AllowanceNoted", true
	case stream == horizonStream:
		return "HorizonMoved", true
	}
	return "", false
}
