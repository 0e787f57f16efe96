package gateway

import (
	"slices"
	"sync/atomic"
	"time"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"

	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/socket"
)

const (
	// maxLead limits how long a transfer that was fast counts as making progress after it has stopped.
	maxLead = 5 * time.Second
	// watchInterval is the time between two checks of a session's transfers.
	watchInterval = 500 * time.Millisecond
)

// pace compares a transfer with policy.MinTransferRate.
type pace struct {
	// due is the time by which a transfer at the minimum rate would have got as far.
	due time.Time
}

// start begins a transfer after a time without any.
func (p *pace) start(now time.Time) {
	if p.due.Before(now) {
		p.due = now
	}
}

// advance counts n transferred bytes.
func (p *pace) advance(n uint64, now time.Time) {
	p.due = p.due.Add(tasktable.TransferTime(n))
	if limit := now.Add(maxLead); p.due.After(limit) {
		p.due = limit
	}
}

// lag returns how far the transfer is behind the minimum rate. It is negative if it makes progress.
func (p *pace) lag(now time.Time) time.Duration { return now.Sub(p.due) }

// transferWatch extends the deadlines of a session's tasks while transfers delay them. Its timer
// runs only during transfers.
type transferWatch struct {
	*workerConn
	work      *workState
	running   atomic.Bool // a call of checkTransfers is scheduled
	storeWait storeWait

	// The session's lock guards the fields below.
	download  pace
	confirmed uint64      // socket.Delivery.Confirmed at the last check
	busy      bool        // data was unconfirmed at the last check
	rate      uint64      // the linkRate that the dispatcher has
	inputs    []sentInput // in the order of sending; includes all tasks that are in the state Sent
	reports   downloadReports
	collector *collector // of the latest result in blocks; may be nil, or have ended
}

// sentInput is the position of a task's input in the connection's data.
type sentInput struct {
	token uint64
	end   uint64 // socket.Conn.Admitted after the input
}

// start starts the transferWatch unless it is running.
func (w *transferWatch) start() {
	if !w.running.Load() && w.running.CompareAndSwap(false, true) {
		time.AfterFunc(watchInterval, w.checkTransfers)
	}
}

// watchUpload watches the payload that m announces.
func (w *transferWatch) watchUpload(m *workerv1.TaskResult) {
	w.work.step(tasktable.Uploading{Token: m.GetToken(), Size: m.GetOutputSize()})
	w.start()
}

// watchBlock watches the payload that m announces. Only a block that was requested can extend deadlines.
func (w *transferWatch) watchBlock(m *workerv1.ResultBlock) {
	var e tasktable.Uploading
	if w.currentCollector().expect(m) {
		e = tasktable.Uploading{Token: m.GetToken(), Size: uint64(m.GetSize())}
	}
	w.work.step(e)
	w.start()
}

func (w *transferWatch) currentCollector() *collector {
	w.work.lock()
	defer w.work.unlock()
	return w.collector
}

// stopCollectorLocked ends the session's collector, if there is one. The caller holds the session's lock.
func (w *transferWatch) stopCollectorLocked() {
	if w.collector != nil {
		w.collector.stop()
		w.collector = nil
	}
}

// inputSentLocked watches an input that has just been passed to the connection. The caller holds the session's lock.
func (w *transferWatch) inputSentLocked(table *tasktable.Table, token uint64) {
	for len(w.inputs) > 0 && table.State(w.inputs[0].token) != tasktable.Sent {
		w.inputs = w.inputs[1:]
	}
	w.inputs = append(w.inputs, sentInput{token: token, end: w.conn.Admitted()})
	if w.isSending(w.conn.Delivery()) {
		w.start()
	}
}

// isSending reports whether the connection has data that it has yet to read, or that the worker has yet to confirm.
func (w *transferWatch) isSending(d socket.Delivery) bool {
	return d.Confirmed < d.Marked || d.Sent < w.conn.Admitted()
}

// checkTransfers tells the table which transfers make progress.
func (w *transferWatch) checkTransfers() {
	// start does nothing while running is set. It is cleared first, so that a transfer which begins during this check
	// schedules the next one.
	w.running.Store(false)
	w.work.withTable(func(entry *workerEntry) {
		e := w.measureLocked(&entry.table, time.Now())
		entry.step(e)
		w.in.upload.followTable(&entry.table)
		uploading := e.Receiving && entry.table.UploadExpected() || e.Collecting != 0
		transferring := w.busy || e.Sending || uploading || entry.table.Blocked()
		// A pending upload also delays the tasks that are delivered or claimed before it ends.
		if e.Pending || entry.table.InFlight() > 0 && transferring {
			w.start()
		}
	})
}

// reportTransfersLocked tells the dispatcher of a new link rate or of a transfer that makes progress.
// The caller holds the session's lock.
func (w *transferWatch) reportTransfersLocked(rate uint64, moving bool) {
	if o, ok := w.gw.deps.Orchestrator.(transferObserver); ok && (moving || rate != w.rate) {
		w.rate = rate
		o.WorkerTransferred(w.key[:], rate, moving)
	}
}

// measureLocked compares the transfers with the minimum rate, and reports them to the dispatcher. The caller holds the
// session's lock.
func (w *transferWatch) measureLocked(table *tasktable.Table, now time.Time) tasktable.Transfers {
	d := w.conn.Delivery()
	if !w.busy {
		w.download.start(now.Add(-watchInterval))
	}
	w.download.advance(d.Confirmed-w.confirmed, now)
	if w.storeWait.delays(now) { // This process is holding the input back, so it does not count as falling behind.
		w.download.start(now.Add(maxLead))
	}
	w.confirmed = d.Confirmed
	w.busy = w.isSending(d)
	pending, lag := w.in.upload.status(now)
	e := tasktable.Transfers{Sending: w.download.lag(now) < 0, Receiving: lag < 0, Pending: pending}
	e.Collecting = w.collector.progressing(e.Receiving, now)
	for _, input := range w.inputs {
		if d.Confirmed < input.end {
			e.InTransit = append(e.InTransit, input.token)
		}
	}
	slices.Sort(e.InTransit)
	moving := e.Sending && w.busy || e.Receiving && pending && table.UploadExpected() || e.Collecting != 0
	w.reportTransfersLocked(d.Rate, moving)
	return e
}
