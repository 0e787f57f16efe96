package rooms_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
)

// The answers for these names are part of the signed trees of released deployments.
func TestOwnsAcceptsOnlyGeneratedNames(t *testing.T) {
	id, hash := events.DeriveEntityID([]byte("a")), strings.Repeat("0f", 32)
	for _, stream := range []string{
		actors.JobAddress(id).Stream(), actors.SlotAddress(id, 0).Stream(), actors.SlotAddress(id, 1<<32-1).Stream(),
		actors.PipelineAddress(id).Stream(), actors.WorkerAddress(bytes.Repeat([]byte{0xab}, 32)).Stream(),
		"module-" + hash, "content-" + hash, "tenant-" + hash, "policy-default", "shard-0", "shard-255", "cluster-members", "allowance-node-1",
		"deletion-" + id, "deployment-identity", "deployment-origin", "token-" + hash, "reload-" + hash, "pool-" + hash, "runtime-all",
	} {
		_, _, ok := rooms.ByStream(stream)
		if !ok || !rooms.Owns(stream) {
			t.Fatalf("%s counts as foreign", stream)
		}
	}
	for _, stream := range []string{
		"", "job", "job-", "job-42", "job-" + id + "-1", "$$job-" + id, "assignment-" + id, "assignment-" + id + "-01", "assignment-42-1",
		"worker-bob", "content-1", "module-" + strings.ToUpper(hash), "policy-4711", "shard-eu", "shard-+1", "cluster-1",
		"pool-1", "allowance-", "deployment-7", "sensor-1",
	} {
		if rooms.Owns(stream) {
			t.Errorf("%q counts as Shardy's own", stream)
		}
	}
}
