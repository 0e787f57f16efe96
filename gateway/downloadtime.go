package gateway

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A downloadDelay describes the downloads for which a worker waits. The zero value is none.
type downloadDelay struct {
	size   uint64 // in bytes
	queued bool   // this process holds one of them back
}

func (d downloadDelay) merge(other downloadDelay) downloadDelay {
	return downloadDelay{size: max(d.size, other.size), queued: d.queued || other.queued}
}

// blobDelays holds downloads by the hash of their blob.
type blobDelays map[[32]byte]downloadDelay

// of returns the delay of a job's task. Its size includes all of the job's shared data, and a large input.
func (b blobDelays) of(spec *eventv1.JobSpec) downloadDelay {
	var delay downloadDelay
	var found bool
	if module := spec.GetModule(); len(module) == 32 {
		delay, found = b[[32]byte(module)]
	}
	parts := spec.GetShared()
	if spec.GetInput().GetSize() > blocks.Threshold {
		parts = append(slices.Clip(parts), spec.Input)
	}
	for _, part := range parts {
		d, ok := b[[32]byte(part.GetSha256())]
		found = found || ok
		delay.queued = delay.queued || d.queued
		delay.size += part.GetSize()
	}
	if !found {
		return downloadDelay{}
	}
	return delay
}

// allowForDownloads extends the deadlines of the acknowledged tasks, if any task needs one of the blobs.
func (w *transferWatch) allowForDownloads(blobs blobDelays) {
	w.work.withTable(func(entry *workerEntry) {
		var delay downloadDelay
		for spec := range entry.table.Specs() {
			delay = delay.merge(blobs.of(spec))
		}
		if delay.size == 0 {
			return
		}
		e := tasktable.Downloading{Size: delay.size, Mirrors: time.Duration(len(w.gw.cfg.Mirrors)) * mirror.Window}
		if delay.queued {
			e.HeldBack = downloadInterval
		}
		entry.step(e)
	})
}

// downloadReports is the state of a worker's reports of downloads. The session's lock guards it.
type downloadReports struct {
	next       time.Time // earlier reports are ignored, because each visits all tasks
	pending    bool      // a report is being handled
	module     [32]byte  // of the last report
	moduleSize uint64    // in bytes; 0 if unknown
}

// handleDownloadReport handles a worker's claim that it is downloading a task's content. The gateway
// cannot see a download from a mirror, from a proxy's buffer or from another member. It does not block.
func (w *transferWatch) handleDownloadReport(token uint64) {
	now := time.Now()
	t, held := w.work.lock().table.Task(token)
	last := w.reports
	if !held || len(t.Spec.GetModule()) != 32 || last.pending || now.Before(last.next) {
		w.work.unlock()
		return
	}
	module := [32]byte(t.Spec.Module)
	w.reports.pending = true
	w.work.unlock()
	w.gw.pool.Go(func() {
		size := last.moduleSize
		if module != last.module || size == 0 {
			size = w.gw.content.blobSize(module)
		}
		w.allowForDownloads(blobDelays{module: {size: size}})
		w.work.lock()
		defer w.work.unlock()
		w.reports = downloadReports{next: now.Add(downloadInterval / 2), module: module, moduleSize: size}
	})
}
