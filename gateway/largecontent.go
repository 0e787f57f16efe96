package gateway

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file decides what a worker can transfer, depending on whether it supports blocks.

// blockStore returns the blob store if the gateway can transfer content in blocks, and otherwise nil.
func (g *Gateway) blockStore() blockBlobs {
	if store, ok := g.deps.Blobs.(blockBlobs); ok && g.cfg.MaxFrame >= blocks.Size {
		return store
	}
	return nil
}

// largestInput returns the size of the largest input for the worker, given the result of its admission. That limits
// whole inputs, which are copied several times. An input in blocks needs only the memory that its job requires.
func (c *workerConn) largestInput(admitted uint64) uint64 {
	if !c.blocks || admitted < blocks.Threshold { // The policy or the worker has chosen a low limit.
		return min(admitted, c.in.maxFrame.Load())
	}
	return min(cmp.Or(c.profile.GetMaxChunkBytes(), blocks.MaxBytes), blocks.MaxBytes)
}

// Fits reports whether a connected worker claims the memory for a job, and can transfer its content. That is assumed until it
// is admitted. The method is meant for the referee, and is not offered to other programs.
func (g *Gateway) Fits(key []byte, spec *eventv1.JobSpec) bool {
	s := g.workers.session(key)
	if s == nil {
		return false
	}
	s.work.lock()
	defer s.work.unlock()
	w := s.work.status.worker
	w.ChunkBytes = s.work.status.admittedChunk
	return w.Tier == 0 || w.Fits(spec)
}

// downloadsInput reports whether the worker fetches an input in blocks, instead of receiving it with its task.
func (c *workerConn) downloadsInput(input *eventv1.BlobRef) bool {
	return c.blocks && input.GetSize() > min(blocks.Threshold, c.in.maxFrame.Load())
}

// lowersLimit reports whether the worker receives a job with a lower output limit than the job's own. Its result is the
// same as that of any other worker, unless the output exceeds that limit.
func (c *workerConn) lowersLimit(want *eventv1.OutputSpec) bool {
	return !c.blocks && want.GetMaxBytesIsDefault() && want.GetMaxBytes() > c.wholeOutputLimit()
}

func (c *workerConn) wholeOutputLimit() uint64 { return min(blocks.MaxWhole, c.gw.cfg.MaxFrameTier3) }

// outputSpec returns a job's output spec as the worker receives it.
func (c *workerConn) outputSpec(want *eventv1.OutputSpec) *eventv1.OutputSpec {
	if c.lowersLimit(want) {
		want = proto.CloneOf(want)
		want.MaxBytes = c.wholeOutputLimit()
	}
	return want
}

// largeContentTime returns the longest time that a job's content in blocks may take at the minimum rate.
func largeContentTime(spec *eventv1.JobSpec) (total time.Duration) {
	for _, size := range [...]uint64{spec.GetInput().GetSize(), spec.GetOutput().GetMaxBytes()} {
		if size > blocks.MaxWhole {
			total += tasktable.TransferTime(min(size, blocks.MaxBytes))
		}
	}
	return total
}
