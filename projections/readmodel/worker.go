package readmodel

import (
	"bytes"
	"encoding/hex"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	flagConnected = 1 << iota
	flagDrained
	flagBanned
	flagRejected
	// flagCaught means that the worker has returned a wrong result; see Caught. The index
	// workers_caught hard-codes its value.
	flagCaught
	flagQuarantined
	flagNameHidden
	flagTruncated // see Worker.Truncated
)

// A worker is the in-memory form of a row of the workers table.
type worker struct {
	seq, position  int64
	key            []byte
	tier           uint32
	flags          uint8
	owner, session []byte
	group, node    string
	claim          *eventv1.Profile
	proven         *eventv1.Proven
	record         *eventv1.Tally
	chunkBytes     uint64
	rejection      eventv1.RejectionReason
	detail         string
	registered     int64
	seen           int64
	sessions       uint64

	stored, touched bool
	storedState     uint8 // state in the database
	storedTier      uint32
}

// A sessionChange records that a session began, or that the worker's open session ended.
type sessionChange struct {
	worker      *worker
	seq, at     int64
	began       bool
	id          []byte
	group, node string
	why         string
}

// state returns the index in WorkerStates of the worker's state.
func (w *worker) state() uint8 {
	s := WorkerDisconnected
	switch {
	case w.flags&flagBanned != 0:
		s = WorkerBanned
	case w.flags&flagRejected != 0:
		s = WorkerRejected
	case w.flags&flagDrained != 0:
		s = WorkerDraining
	case w.flags&flagConnected != 0 && w.flags&flagQuarantined != 0:
		s = WorkerQuarantined
	case w.flags&flagConnected != 0:
		s = WorkerConnected
	}
	return uint8(slices.Index(WorkerStates, s))
}

func (b *batch) worker(id string, key []byte) *worker {
	if w, ok := b.s.workers.get(id); ok {
		return w
	}
	if b.err != nil {
		return nil
	}
	w, err := b.s.readWorker(b.ctx, key)
	if err != nil {
		b.fail(err)
		return nil
	}
	if w == nil {
		w = &worker{
			seq: b.ordinal, position: int64(b.rec.Pos), key: key, registered: b.at, record: new(eventv1.Tally),
		}
	}
	return w
}

func (b *batch) foldWorker(id string, fact events.Fact) {
	key, err := hex.DecodeString(id)
	if err != nil || hex.EncodeToString(key) != id {
		return
	}
	w := b.worker(id, key)
	if w == nil {
		return
	}
	if f, ok := fact.(*eventv1.WorkerSnapshotTaken); ok && !w.stored && !w.touched {
		b.restoreWorker(w, f)
	}
	wasConnected := w.flags&flagConnected != 0
	if !w.evolve(fact) {
		return
	}
	b.s.workers.put(id, w)
	switch f := fact.(type) {
	case *eventv1.WorkerConnected:
		if wasConnected {
			b.endSessions(w, "")
		}
		b.beginSession(w, f)
	case *eventv1.WorkerDisconnected:
		if wasConnected {
			b.endSessions(w, f.GetWhy())
		}
	}
	w.seen = b.at
	if !w.touched {
		w.touched = true
		b.workers = append(b.workers, w)
	}
}

func (b *batch) beginSession(w *worker, f *eventv1.WorkerConnected) {
	b.sessions = append(b.sessions, sessionChange{
		worker: w, seq: b.ordinal, at: b.at, began: true, id: f.GetSession(), group: f.GetGroup(), node: f.GetNode(),
	})
}

// endSessions ends the worker's open session. A worker has at most one.
func (b *batch) endSessions(w *worker, why string) {
	b.sessions = append(b.sessions, sessionChange{worker: w, at: b.at, why: clipDetail(why)})
}

// evolve applies a fact to the worker and reports whether it recognised the fact.
func (w *worker) evolve(fact events.Fact) bool {
	switch f := fact.(type) {
	case *eventv1.WorkerRegistered:
		w.owner = f.GetOwner()
	case *eventv1.WorkerConnected:
		w.flags |= flagConnected
		w.group, w.node, w.session = f.GetGroup(), f.GetNode(), f.GetSession()
		w.sessions++
	case *eventv1.WorkerDisconnected:
		w.flags &^= flagConnected
	case *eventv1.ProfileReported:
		w.claim = f.GetProfile()
		w.flags &^= flagRejected
	case *eventv1.ChallengePassed:
		w.proven = f.GetProven()
		w.flags &^= flagRejected
	case *eventv1.ChallengeFailed:
		if f.GetKind() == eventv1.ChallengeKind_CHALLENGE_KIND_GPU {
			break // A failed GPU benchmark changes nothing, because the worker can run without a GPU.
		}
		w.setBenchmarkDetail(f.GetDetail())
		if f.GetReason() == eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED {
			w.proven = nil
		}
	case *eventv1.WorkerAdmitted:
		w.tier, w.proven, w.chunkBytes, w.rejection = f.GetTier(), f.GetProven(), f.GetChunkBytes(), 0
		w.setBenchmarkDetail("")
		w.flags &^= flagRejected
	case *eventv1.AdmissionRejected:
		w.tier, w.chunkBytes, w.detail, w.rejection = 0, 0, clipDetail(f.GetDetail()), f.GetReason()
		w.flags |= flagRejected
	case *eventv1.TierChanged:
		w.tier = f.GetTo()
		w.setBenchmarkDetail(f.GetWhy())
		if f.GetTo() == 0 {
			w.proven, w.chunkBytes = nil, 0
		}
	case *eventv1.ReliabilityChanged:
		addTally(w.record, f.GetDelta())
		if Caught(w.record) {
			w.flags |= flagCaught
		}
	case *eventv1.TrustChanged, *eventv1.BenchmarkRequested, *eventv1.WorkerSnapshotTaken:
	case *eventv1.WorkerQuarantined:
		if w.flags&(flagDrained|flagBanned|flagRejected) == 0 {
			w.detail = admission.DescribeQuarantine(f)
		}
		w.flags |= flagQuarantined
	case *eventv1.QuarantineEnded:
		if w.flags&(flagDrained|flagBanned|flagRejected) == 0 {
			w.detail = ""
		}
		w.flags &^= flagQuarantined
	case *eventv1.WorkerDrained:
		w.detail = clipDetail(f.GetReason())
		w.flags |= flagDrained
	case *eventv1.WorkerBanned:
		w.tier, w.chunkBytes, w.detail = 0, 0, clipDetail(f.GetReason())
		w.flags |= flagBanned
	case *eventv1.WorkerNameModerated:
		w.flags &^= flagNameHidden
		if f.GetHidden() {
			w.flags |= flagNameHidden
		}
	case *eventv1.WorkerReinstated:
		w.detail, w.rejection = "", 0
		w.flags &^= flagDrained | flagBanned | flagRejected | flagQuarantined
	default:
		return false
	}
	return true
}

// setBenchmarkDetail sets the explanation of the worker's state, unless that describes a quarantine.
func (w *worker) setBenchmarkDetail(text string) {
	if w.flags&flagQuarantined == 0 {
		w.detail = clipDetail(text)
	}
}

// Caught reports whether a worker with this track record has returned a wrong result, that is,
// whether a verdict contradicted it or it failed a ringer.
func Caught(t *eventv1.Tally) bool { return t.GetContradicted() > 0 || t.GetRingersFailed() > 0 }

func addTally(t, d *eventv1.Tally) {
	t.Agreed += d.GetAgreed()
	t.Contradicted += d.GetContradicted()
	t.Rejected += d.GetRejected()
	t.TimedOut += d.GetTimedOut()
	t.Dropped += d.GetDropped()
	t.Failed += d.GetFailed()
	t.Fuel += d.GetFuel()
	t.RingersPassed += d.GetRingersPassed()
	t.ChecksPassed += d.GetChecksPassed()
	t.RingersFailed += d.GetRingersFailed()
	t.Refuted += d.GetRefuted()
	t.Redone += d.GetRedone()
}

// message encodes a protobuf message for a column. A nil message becomes NULL.
func message[M interface {
	comparable
	proto.Message
}](m M) any {
	var none M
	if m == none {
		return nil
	}
	data, err := proto.Marshal(m)
	if err != nil {
		return nil
	}
	return data
}

// readMessage decodes a protobuf message from a column. It returns nil for NULL or invalid data.
func readMessage[T any, M interface {
	*T
	proto.Message
}](data []byte) M {
	if data == nil {
		return nil
	}
	m := M(new(T))
	if proto.Unmarshal(bytes.Clone(data), m) != nil {
		return nil
	}
	return m
}
