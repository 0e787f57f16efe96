package tasktable

import (
	"cmp"
	"time"

	"github.com/shardy-network/orchestrator/actors/policy"
)

// This file extends the deadlines of tasks that wait for a transfer.

const (
	// A deadline that is less than extensionMargin away is moved to Extension from now.
	extensionMargin, Extension = 5 * time.Second, 15 * time.Second
	// These take their place for a task whose output arrives in blocks. Such an upload can take hours, and must survive a
	// link that stalls until it is found dead.
	collectingMargin, collectingExtension = 2 * time.Minute, 5 * time.Minute
	// GiveBackMargin is how long before its acknowledgement deadline a task that could not be sent is given back, so
	// that the missed deadline is not blamed on the worker.
	GiveBackMargin = time.Second
	// DownloadInterval is the usual time between two Downloading events.
	DownloadInterval = time.Second
)

// TransferTime returns the time that n bytes take at policy.MinTransferRate.
func TransferTime(n uint64) time.Duration {
	return time.Duration(n) * (time.Second / policy.MinTransferRate)
}

// deadline is the slot's current deadline for a task, and the transfers that may extend it.
type deadline struct {
	at       time.Time // zero if the table does not know it
	extendAt time.Time // from this time on, a transfer extends the deadline
	// lastUpload is the number of the last result whose upload can delay the task; 0 until one has.
	lastUpload uint64
	download   downloadTime
}

func (d *deadline) set(at, now time.Time) {
	d.at = at
	d.extendAt = at.Add(-min(extensionMargin, at.Sub(now)/2))
}

// extend moves a task's deadline to timeout from now.
func (tb *Table) extend(t *task, timeout time.Duration) {
	tb.forwardAck(t) // The acknowledgement sets a new deadline, so it must not come second.
	t.deadline.set(tb.now.Add(timeout), tb.now)
	if t.slot == slotCurrent {
		tb.emit(Action{Kind: Extend, Task: t.current(), Timeout: timeout})
	}
}

func (tb *Table) extendForBlocks(t *task) {
	if t.deadline.at.Sub(tb.now) < collectingMargin {
		tb.extend(t, collectingExtension)
	}
}

// upload describes the last large result that the worker has announced. It can extend deadlines only if its task is in
// flight, has just been cancelled or was resumed during its recording, and allows its size. Otherwise a worker could
// keep its tasks by sending arbitrary data. A worker can invent an unclaimed task, so its result counts only once a
// slot has claimed or recalled it.
type upload struct {
	token, size uint64
	expected    bool
}

// UploadExpected reports whether the last announced result may extend deadlines.
func (tb *Table) UploadExpected() bool { return tb.link.upload.expected }

// outputLimit returns the size of the largest output that a task allows, in bytes.
func (tb *Table) outputLimit(t *task) uint64 {
	return cmp.Or(t.Spec.GetOutput().GetMaxBytes(), tb.Config.MaxOutput)
}

func (tb *Table) uploading(e Uploading) {
	tb.link.upload = upload{token: e.Token, size: e.Size}
	switch t, state := tb.lookUp(e.Token); {
	case state.InFlight():
		tb.expectUpload(e.Token, tb.outputLimit(t))
	case state != None && !tb.now.After(t.crossingEnd):
		tb.expectUpload(e.Token, t.crossingSize)
		t.crossingEnd = time.Time{}
	}
}

// expectUpload allows a task a result of the given size, and reports whether the last announced result is that task's.
func (tb *Table) expectUpload(token, maxSize uint64) bool {
	u := &tb.link.upload
	if u.token != token {
		return false
	}
	u.expected = u.size <= maxSize
	return true
}

// transfers extends the deadlines that are near if their tasks wait for a transfer which makes progress. It gives back
// the tasks that can no longer be sent in time.
func (tb *Table) transfers(e Transfers) {
	receiving := e.Receiving && tb.link.upload.expected || e.Collecting != 0 && tb.State(e.Collecting).InFlight()
	uploads := tb.results
	if e.Pending {
		uploads++
	}
	for t := range tb.in(flightStates...) {
		inputOnItsWay := t.state == Queued || t.state == Loading || tokenSet(e.InTransit).has(t.Token)
		switch {
		case t.Token == e.Collecting: // Its blocks are requested once each, so their number limits the time.
			tb.extendForBlocks(t)
			continue
		case tb.now.Before(t.deadline.extendAt):
			continue
		// A worker cannot acknowledge a task until its input has arrived.
		case e.Sending && t.ack == unacked && inputOnItsWay:
		// The task's acknowledgement or result may be queued behind the results of the tasks that the worker holds now.
		// Later uploads are no excuse, or a busy worker could keep it for ever.
		case receiving && t.deadline.lastUpload == 0:
			t.deadline.lastUpload = uploads + uint64(tb.inFlight)
		case receiving && uploads <= t.deadline.lastUpload:
		default:
			continue
		}
		tb.extend(t, Extension)
	}
	tb.giveBackQueued("earlier inputs for the worker have stalled", func(t *task) bool {
		return t.deadline.at.Sub(tb.now) < GiveBackMargin
	})
}

// downloadTime is the time for which downloads have delayed a task. Without a limit on it, a worker could keep its
// tasks by repeating a download, or by reporting one that does not exist.
type downloadTime struct {
	start    time.Time     // zero until a download has delayed the task
	size     uint64        // of the largest download, in bytes
	heldBack time.Duration // spent in this process's queue, which does not count towards the limit
}

// allow notes a delay, and reports whether it is within the time that the content needs at the minimum rate, plus the
// time to try each mirror.
func (d *downloadTime) allow(e Downloading, now time.Time) bool {
	if d.start.IsZero() {
		d.start = now
	}
	d.heldBack += e.HeldBack
	d.size = max(d.size, e.Size)
	spent := now.Sub(d.start) - d.heldBack
	return spent < TransferTime(d.size)+e.Mirrors
}

// downloading extends the deadlines of the acknowledged tasks. Tasks with other content count too, because they may be
// queued behind the task that waits. Such a task has yet to run, so it keeps almost all of its time limit. Each
// extension is an event in the log, so the extensions grow during a long wait.
func (tb *Table) downloading(e Downloading) {
	moving := false
	for t := range tb.in(flightStates...) {
		if t.ack == unacked || !t.deadline.download.allow(e, tb.now) {
			continue
		}
		moving = true
		limit := t.executionTimeout()
		if t.deadline.at.Sub(tb.now) <= limit-min(limit/10, DownloadInterval) {
			tb.extend(t, limit+max(Extension, tb.now.Sub(t.deadline.download.start)/4))
		}
	}
	if moving {
		tb.emit(Action{Kind: Moving})
	}
}
