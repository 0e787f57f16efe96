package rooms

import (
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
)

// Owns reports whether a stream is Shardy's own, in a database that other applications may share.
// It accepts only names that Shardy can generate, so "job-42" and "worker-bob" are foreign.
//
// The answer selects the leaves of the log's Merkle tree. It MUST NOT change for a name that a log
// may already contain, because members of different releases would then sign different trees.
func Owns(stream string) bool {
	entityType, id, _ := strings.Cut(stream, "-")
	switch entityType {
	case actors.JobType, actors.PipelineType, actors.DeletionType:
		return events.CheckEntityID(id) == nil
	case actors.AssignmentType:
		job, slot, _ := strings.Cut(id, "-")
		return events.CheckEntityID(job) == nil && isNumber(slot)
	case actors.WorkerType, actors.ModuleType, actors.ContentType, actors.TenantType, actors.TokenType, actors.ReloadType, actors.PoolType:
		return isHash(id)
	case actors.ShardType:
		return isNumber(id)
	case actors.PolicyType:
		return id == policy.ID
	case actors.RuntimeType:
		return id == actors.RuntimesAddress.ID
	case actors.ClusterType:
		return id == cluster.ID
	case actors.DeploymentType:
		return id == "identity" || id == "origin" || id == actors.BackupsAddress.ID || id == actors.RestoresAddress.ID
	case actors.AllowanceType:
		return id != "" // The ID is the name of a node, which the operator chooses.
	}
	return false
}

// isNumber reports whether s is a 32-bit decimal number without a leading zero.
func isNumber(s string) bool {
	_, err := strconv.ParseUint(s, 10, 32)
	return err == nil && (s == "0" || s[0] != '0')
}

// isHash reports whether s is 32 bytes in lower-case hexadecimal.
func isHash(s string) bool {
	return len(s) == 64 && !strings.ContainsFunc(s, func(r rune) bool { return (r < '0' || r > '9') && (r < 'a' || r > 'f') })
}
