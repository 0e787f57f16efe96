package wire

import workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"

// Phase is the state of a session from the gateway's point of view.
type Phase uint8

// A session passes through these phases in order. It returns from PhaseWork to PhaseTest if the
// worker has to be benchmarked again.
const (
	PhaseHello   Phase = iota // waiting for Hello
	PhaseProof                // waiting for Proof
	PhaseProfile              // waiting for ProfileV2; tasks from an earlier session continue
	PhaseTest                 // benchmarking the worker; tasks from an earlier session continue
	PhaseWork                 // the worker is admitted
)

func (p Phase) String() string {
	if int(p) < len(phaseNames) {
		return phaseNames[p]
	}
	return "unknown"
}

var phaseNames = [...]string{"hello", "proof", "profile", "test", "work"}

// Check returns an OUT_OF_ORDER error if m is not allowed in phase p. Messages that a slow but
// honest worker may send late are allowed from Welcome on, such as the answer to a finished
// benchmark or the result of a task from the previous session.
func (p Phase) Check(m *workerv1.FromWorker) error {
	var ok bool
	switch m.GetKind().(type) {
	case *workerv1.FromWorker_Hello:
		ok = p == PhaseHello
	case *workerv1.FromWorker_Proof:
		ok = p == PhaseProof
	case *workerv1.FromWorker_ProfileV2:
		ok = p == PhaseProfile
	case *workerv1.FromWorker_BenchmarkAnswer, *workerv1.FromWorker_Credits, *workerv1.FromWorker_TaskAck,
		*workerv1.FromWorker_TaskProgress, *workerv1.FromWorker_TaskResult, *workerv1.FromWorker_TaskFailed,
		*workerv1.FromWorker_Drain, *workerv1.FromWorker_ReceiptRequest, *workerv1.FromWorker_ResultBlock:
		ok = p >= PhaseProfile
	}
	if ok {
		return nil
	}
	return Errorf(workerv1.ErrorCode_ERROR_CODE_OUT_OF_ORDER, "unexpected message in phase %s", p)
}
