package history

import (
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// shardCount is the number of shards. It is the same in every process.
const shardCount = 256

// owners tracks the owner of each shard.
type owners struct {
	// the current owner's epoch, which is the number of times that the shard has been acquired
	epochs [shardCount]uint64
	nodes  [shardCount]string
	// fenced is set at the log's first MemberJoined fact. Processes that register as cluster
	// members make each append conditional on still owning the shard. Before that fact, two
	// processes could write for one shard, so such writes are not faults.
	fenced bool
}

// shardOf returns the shard of an entity. A job and its slots are in the same shard.
func shardOf(entityType, id string) int {
	return catalog.Shard(actors.Address{Room: entityType, ID: id}, shardCount)
}

// checkOwner checks that r was written by the current owner of its shard.
func (c *Checker) checkOwner(entityType, id string, r *events.Record) {
	if entityType == actors.ShardType {
		if r.Type == "ShardTaken" {
			c.recordOwner(id, r)
		}
		return
	}
	if catalog.Entity(entityType).Unsharded {
		c.shards.fenced = c.shards.fenced || r.Type == "MemberJoined"
		return
	}
	epoch := epochOf(r.Meta)
	if epoch == 0 {
		return
	}
	shard := shardOf(entityType, id)
	if taken := c.shards.epochs[shard]; epoch < taken {
		c.counts.LateWrites++
		if r.Type == "AssignmentDispatched" {
			c.markRaced(id)
		}
		if c.shards.fenced && !c.Unfenced {
			c.addFault(OneOwner, "written in epoch %d of shard %d, after %q acquired the shard in epoch %d",
				epoch, shard, c.shards.nodes[shard], taken)
		}
	}
}

func (c *Checker) recordOwner(id string, r *events.Record) {
	shard, err := strconv.Atoi(id)
	fact, bad := events.Decode(*r)
	f, ok := fact.(*eventv1.ShardTaken)
	if err != nil || bad != nil || !ok || shard < 0 || shard >= shardCount {
		return
	}
	if before := c.shards.nodes[shard]; before != "" && before != f.Node {
		c.counts.Takeovers++
	}
	c.shards.epochs[shard] = r.Rev + 1
	c.shards.nodes[shard] = f.Node
}

// epochField is the field number of the epoch in eventv1.Envelope. The other fields are skipped
// without decoding, because they include a whole command.
const epochField = 6

// epochOf returns the epoch in an encoded envelope, or 0 if there is none.
func epochOf(meta []byte) uint64 {
	for len(meta) > 0 {
		num, kind, n := protowire.ConsumeTag(meta)
		if n < 0 {
			return 0
		}
		meta = meta[n:]
		if num == epochField && kind == protowire.VarintType {
			v, n := protowire.ConsumeVarint(meta)
			if n < 0 {
				return 0
			}
			return v
		}
		n = protowire.ConsumeFieldValue(num, kind, meta)
		if n < 0 {
			return 0
		}
		meta = meta[n:]
	}
	return 0
}
