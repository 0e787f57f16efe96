package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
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

// of returns the delay of a job's task. Its size includes all of the job's shared data.
func (b blobDelays) of(spec *eventv1.JobSpec) downloadDelay {
	var delay downloadDelay
	var found bool
	if module := spec.GetModule(); len(module) == 32 {
		delay, found = b[[32]byte(module)]
	}
	for _, part := range spec.GetShared() {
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

// downloadTime is the time for which downloads have delayed a task. Without a limit on it, a worker
// could keep its tasks by repeating a download, or by reporting one that does not exist.
type downloadTime struct {
	start  time.Time     // zero until a download has delayed the task
	size   uint64        // of the largest delay, in bytes
	queued time.Duration // spent in this process's queue, which does not count towards the limit
}

// allow notes a delay, and reports whether it is within the time that the content needs at the minimum
// rate, plus the time to try each mirror.
func (t *downloadTime) allow(delay downloadDelay, mirrors int, now time.Time) bool {
	if t.start.IsZero() {
		t.start = now
	}
	if delay.queued {
		t.queued += downloadInterval
	}
	t.size = max(t.size, delay.size)
	spent := now.Sub(t.start) - t.queued
	allowed := transferTime(t.size) + time.Duration(mirrors)*mirror.Window
	return spent < allowed
}

// allowForDownloads extends the deadlines of the acknowledged tasks, if any task needs one of the blobs.
// Tasks with other content count too, because they may be queued behind that task.
func (w *transferWatch) allowForDownloads(blobs blobDelays, now time.Time) {
	type request struct {
		task    actors.Task
		timeout time.Duration
	}
	var requests []request
	var delay downloadDelay
	moving := false
	w.work.mu.Lock()
	for _, t := range w.work.tasks.inFlight {
		delay = delay.merge(blobs.of(t.Spec))
	}
	for _, t := range w.work.tasks.inFlight {
		if w.work.ended || delay.size == 0 || !t.acked || !t.download.allow(delay, len(w.gw.cfg.Mirrors), now) {
			continue
		}
		moving = true
		if timeout := t.timeoutAfterDownload(now); timeout > 0 {
			t.setDeadline(now.Add(timeout), now)
			requests = append(requests, request{task: t.Task, timeout: timeout})
		}
	}
	w.reportTransfersLocked(w.rate, moving)
	w.work.mu.Unlock()
	for _, r := range requests {
		w.gw.commands.extendDeadline(r.task, r.timeout)
	}
}

// timeoutAfterDownload returns the new timeout of a task that waits for a download, or 0 if it needs none.
// The task has yet to run, so it keeps almost all of its time limit. Each extension is an
// event, so the extensions grow during a long wait.
func (t *task) timeoutAfterDownload(now time.Time) time.Duration {
	limit := time.Duration(t.ExecutionTimeoutMs) * time.Millisecond
	if t.deadline.Sub(now) > limit-min(limit/10, downloadInterval) {
		return 0
	}
	return limit + max(extension, now.Sub(t.download.start)/4)
}

// downloadReports is the state of a worker's reports of downloads. The session's work.mu guards it.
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
	w.work.mu.Lock()
	t := w.work.tasks.get(token)
	last := w.reports
	if t == nil || len(t.Spec.GetModule()) != 32 || last.pending || now.Before(last.next) {
		w.work.mu.Unlock()
		return
	}
	module := [32]byte(t.Spec.Module)
	w.reports.pending = true
	w.work.mu.Unlock()
	w.gw.pool.Go(func() {
		size := last.moduleSize
		if module != last.module || size == 0 {
			size = w.gw.content.blobSize(module)
		}
		w.allowForDownloads(blobDelays{module: {size: size}}, time.Now())
		w.work.mu.Lock()
		defer w.work.mu.Unlock()
		w.reports = downloadReports{next: now.Add(downloadInterval / 2), module: module, moduleSize: size}
	})
}
