package gateway

import (
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// isLost reports whether an error of the blob store means that content is damaged or missing. Unlike an outage, that
// lasts until a client uploads the content again.
func isLost(err error) bool {
	return errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrCorruptBlob)
}

// logLost logs that a task's content is damaged or missing, and returns the explanation for its slot. The slot then
// fails without blaming the worker.
func (cs *commandSender) logLost(t actors.Task, content string) (detail string) {
	cs.log.Error("a task's content is damaged or missing in the blob store", "job", t.Job, "content", content)
	return content + " is damaged or missing"
}

// stripFailed gives back a task that its worker could not run. The worker is blamed unless the store has lost content
// that it had to download. stripFailed does not block.
func (g *Gateway) stripFailed(t actors.Task, detail string) {
	store, ok := g.deps.Blobs.(sizedBlobs)
	if !ok {
		g.commands.strip(t, eventv1.StripReason_STRIP_REASON_WORKER_FAILED, detail)
		return
	}
	// Each failure starts a goroutine that queries the store. The dispatcher counts the task against the worker's
	// credits until it is stripped, so a worker cannot start more of them than it has credits.
	g.pool.Go(func() {
		if content := g.content.lostDownload(store, t.Spec); content != "" {
			g.commands.strip(t, eventv1.StripReason_STRIP_REASON_CONTENT_LOST, g.commands.logLost(t, content))
			return
		}
		g.commands.strip(t, eventv1.StripReason_STRIP_REASON_WORKER_FAILED, detail)
	})
}

// lostDownload names the job's module, its large input or a part of its shared data if the store has lost it, and
// otherwise returns "".
// The store knows of any damage that a worker has met, because it verifies what it serves.
func (c *contentStore) lostDownload(store sizedBlobs, spec *eventv1.JobSpec) string {
	lost := func(sum []byte) bool {
		if len(sum) != 32 {
			return false
		}
		_, err := store.Size(c.sharedContext(), [32]byte(sum))
		return isLost(err)
	}
	if lost(spec.GetModule()) {
		return fmt.Sprintf("the module %x", spec.Module)
	}
	if input := spec.GetInput(); input.GetSize() > blocks.Threshold && lost(input.GetSha256()) {
		return fmt.Sprintf("the input %x", input.Sha256)
	}
	for _, part := range spec.GetShared() {
		if lost(part.GetSha256()) {
			return fmt.Sprintf("the shared data %x", part.Sha256)
		}
	}
	return ""
}
