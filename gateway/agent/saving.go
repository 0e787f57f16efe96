package agent

import (
	"cmp"
	"errors"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// This file holds what happens at the pauses of a running task: its saves, and the reports of its progress. The label of
// a save is the task's assignment, so the worker's next process can list the task in its handshake; see parking.go.

const (
	// progressInterval is the time between two reports of a task's progress.
	progressInterval = 5 * time.Second
	// minTimeLeft is the least time limit with which a saved task continues. The orchestrator's own limit applies too.
	minTimeLeft = time.Minute
	// minCacheBytes is the part of the disk space that saves leave for their modules, unless that exceeds a quarter.
	minCacheBytes = 128 * mebibyte
)

// errInterrupted ends a run whose task has just been saved, and will continue later.
var errInterrupted = errors.New("the task was interrupted")

// saveState is the part of a heldTask that exists once the task has paused or has been read from the disk. taskTable.mu
// guards all fields.
type saveState struct {
	file     *saves.File      // nil if the agent has no directory for saves
	box      *sandbox.Sandbox // nil unless the task is running, and has paused in this run
	progress *workerv1.TaskProgress
	reported time.Time // when progress was last sent

	restored   bool   // it is from an earlier process, so the agent lacks its input
	continued  bool   // it has paused in this process
	savedToken uint64 // the token in the label of the latest save
	failing    bool   // the last attempt to save it has failed
	interrupt  bool   // its run should end with a save at the next pause
	evicted    bool   // its run has been cancelled, and it continues from its latest save
	parked     bool   // it is neither queued nor running; see parking.go
	failures   int    // the runs that have failed since the latest save
}

// saved reports whether the task can continue from the disk. The caller holds taskTable.mu, or runs the task.
func (it *heldTask) saved() bool {
	return it.save != nil && it.save.file != nil && it.save.file.Exists()
}

// A taskKeeper is a heldTask in its role as a sandbox.Keeper. The conversion spares tiny tasks an allocation.
type taskKeeper heldTask

// Restore implements sandbox.Keeper. Only the task's runner sets the fields that it reads.
func (k *taskKeeper) Restore() io.ReadCloser {
	if k.save == nil || k.save.file == nil {
		return nil
	}
	image := k.save.file.Restore()
	if image == nil && k.save.restored { // The task MUST NOT start without its input. An empty image is refused.
		return io.NopCloser(strings.NewReader(""))
	}
	return image
}

// Paused implements sandbox.Keeper.
func (k *taskKeeper) Paused(p *sandbox.Pause) error {
	it := (*heldTask)(k)
	tt := it.table
	label, interrupt := tt.notePause(it, p)
	if label == nil {
		return nil
	}
	tt.agent.blobs.touch([32]byte(it.first.GetModule())) // The save may displace cached files, and is useless without this one.
	err := it.save.file.Write(p, label.encode())
	tt.mu.Lock()
	defer tt.mu.Unlock()
	it.save.failing = err != nil
	if err != nil {
		it.save.interrupt = false
		p.Sandbox.Wake(false)
		tt.checkIdle()
		return nil // The task continues without a save.
	}
	it.save.savedToken = label.assign.GetToken()
	it.save.failures = 0
	tt.sendProgress(it)
	if interrupt || it.save.interrupt {
		return errInterrupted
	}
	return nil
}

// notePause reports a task's progress if that is due. It returns the label for a save, or nil if none is due, and whether
// the run should end after that save.
func (tt *taskTable) notePause(it *heldTask, p *sandbox.Pause) (_ *saveLabel, interrupt bool) {
	yields := tt.agent.pool != nil && tt.agent.pool.member.ShouldYield(p.Sandbox, it.canWait())
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if it.cancelled {
		return nil, false
	}
	if it.save == nil {
		it.save = &saveState{reported: time.Now()}
		if dir := tt.agent.saves; dir != nil {
			it.save.file = dir.New(nil)
		}
	}
	s := it.save
	s.box = p.Sandbox
	s.continued = true
	stderr, stdout := link.SplitErrors(p.Errors)
	s.progress = &workerv1.TaskProgress{Fuel: p.FuelUsed, Stdout: textEnd(stdout), Stderr: textEnd(stderr)}
	if time.Since(s.reported) >= progressInterval {
		tt.sendProgress(it)
	}
	if s.file == nil {
		return nil, false
	}
	due := s.file.Due(p, it.saveIntervalFuel())
	mayAddSave := !s.failing && s.file.HasBudget()
	outdated := it.saved() && s.savedToken != it.assign.GetToken() // See continueAs.
	yields = yields && (due || mayAddSave)
	if !due && !s.interrupt && !yields && !(outdated && mayAddSave) {
		return nil, false
	}
	return &saveLabel{assign: it.assign, intervalFuel: it.saveIntervalFuel(), elapsed: time.Since(it.limitFrom)}, yields
}

// canWait reports whether the task's time limit allows it to give way to other operators. A rival may keep the core for
// sharing.MaxTurn, and a limit is usually four times the time that a task needs.
func (it *heldTask) canWait() bool {
	limit := time.Duration(it.first.GetExecutionTimeoutMs()) * time.Millisecond
	return limit == 0 || limit > sharing.MaxTurn && time.Duration(it.wait.total.Load()) < limit/2
}

// saveIntervalFuel returns the length of segments that the task's client has chosen, or 0. The caller holds taskTable.mu.
func (it *heldTask) saveIntervalFuel() uint64 {
	_, t, _ := framing.CutTrailer(it.input)
	if t.Length() < 2*t.MinLength { // The segment ends before such a save is of use.
		return it.first.GetSaveIntervalFuel()
	}
	return cmp.Or(it.first.GetSaveIntervalFuel(), t.MinLength)
}

// textEnd returns the end of a text that fits into a report of progress.
func textEnd(text string) string {
	return strings.ToValidUTF8(text[max(len(text)-wire.MaxProgressText, 0):], "")
}

// sendProgress reports the latest progress of a task that has paused, and whether it is saved. The caller holds mu.
func (tt *taskTable) sendProgress(it *heldTask) {
	if tt.session == nil || it.cancelled {
		return
	}
	it.save.reported = time.Now()
	m := proto.CloneOf(it.save.progress)
	m.Token = it.assign.GetToken()
	m.Saved = it.saved()
	// The orchestrator ignores the save of a task that it has not seen acknowledged.
	if _, unsent := tt.session.acks[m.Token]; unsent {
		delete(tt.session.acks, m.Token)
		tt.session.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskAck{TaskAck: &workerv1.TaskAck{Tokens: []uint64{m.Token}}}})
	}
	tt.session.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskProgress{TaskProgress: m}})
}

// A saveLabel holds what the worker's next process needs to know about a task.
type saveLabel struct {
	assign       *workerv1.TaskAssign
	intervalFuel uint64
	elapsed      time.Duration // the part of the time limit that has been used
}

// encode returns the message that would assign the rest of the task.
func (l *saveLabel) encode() []byte {
	m := proto.CloneOf(l.assign)
	m.SaveIntervalFuel = l.intervalFuel
	m.InputOffset = 0
	if limit := time.Duration(m.ExecutionTimeoutMs) * time.Millisecond; limit > 0 {
		m.ExecutionTimeoutMs = uint32(max(limit-l.elapsed, min(limit, minTimeLeft)).Milliseconds())
	}
	// It cannot fail for a message that has been received.
	label, _ := proto.Marshal(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskAssign{TaskAssign: m}})
	return label
}

// decodeLabel returns the assignment in a label, or nil if it has no valid one.
func decodeLabel(label []byte) *workerv1.TaskAssign {
	m := new(workerv1.FromOrchestrator)
	if proto.Unmarshal(label, m) != nil {
		return nil
	}
	if _, err := wire.AppendFromOrchestrator(nil, m); err != nil {
		return nil
	}
	return m.GetTaskAssign()
}

// openSaves returns the agent's directory of saves, or nil if it has none.
func (a *Agent) openSaves() *saves.Dir {
	if a.cfg.SaveDir == "" || a.pool == nil {
		return nil
	}
	return saves.Open(saves.Config{
		Path:     a.cfg.SaveDir,
		Limit:    a.cfg.DiskBytes + a.cfg.SaveBytes - min(a.cfg.DiskBytes/4, minCacheBytes),
		Spare:    a.cfg.SpareDisk,
		MakeRoom: a.blobs.trim,
		Log:      a.cfg.Log,
	})
}

// cacheLimit returns the part of Config.DiskBytes that the saves leave.
func (a *Agent) cacheLimit() int64 {
	if a.saves == nil {
		return a.cfg.DiskBytes
	}
	return a.cfg.DiskBytes - min(max(a.saves.Used()-a.cfg.SaveBytes, 0), a.cfg.DiskBytes)
}
