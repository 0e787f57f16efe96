package operator

import (
	"context"
	"crypto/ed25519"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	"github.com/shardy-network/orchestrator/projections/pools"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var workerServiceDecl = service{
	name: op.WorkerServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewWorkerServiceHandler(a.workerService, opts)
	},
	procedures: map[string]procedure{
		op.WorkerServiceListWorkersProcedure:     {roles: access.Readers},
		op.WorkerServiceGetWorkerProcedure:       {roles: access.Readers},
		op.WorkerServiceDrainWorkerProcedure:     {roles: access.Staff},
		op.WorkerServiceBanWorkerProcedure:       {roles: access.Staff},
		op.WorkerServiceReinstateWorkerProcedure: {roles: access.Staff},
	},
	errors: []mapping{
		{err: worker.ErrInvalid, code: connect.CodeInvalidArgument, reason: "WORKER_INVALID"},
		{err: worker.ErrNotRegistered, code: connect.CodeNotFound, reason: "NOT_FOUND"},
		{err: worker.ErrBanned, code: connect.CodeFailedPrecondition, reason: "WORKER_BANNED"},
	},
}

// workerService shows, drains, bans and reinstates workers.
type workerService struct {
	orchestrator Orchestrator
	catalogue    Catalogue
	counts       Counts                        // may be nil
	live         func(key []byte) (Live, bool) // may be nil
	pools        *pools.Directory              // may be nil
	entities     *entityReader
	describer    *pipelineDescriber
}

func newWorkerService(c *components) *workerService {
	return &workerService{
		orchestrator: c.deps.Orchestrator,
		catalogue:    c.deps.Catalogue,
		counts:       c.deps.Counts,
		live:         c.deps.Live,
		pools:        c.deps.Pools,
		entities:     c.entities,
		describer:    c.describer,
	}
}

// workerView is a worker's state, folded from its facts.
type workerView struct {
	w                 *operatorv1.Worker
	connected         bool
	draining, banned  bool
	rejected          bool
	known             bool
	stateDetail, last string
	quarantine        *eventv1.WorkerQuarantined
}

func (v *workerView) apply(f events.Fact, atUs int64) {
	w := v.w
	isFirst := !v.known
	v.known = true
	switch f := f.(type) {
	case *eventv1.WorkerSnapshotTaken:
		if isFirst { // The earlier facts were dropped.
			for _, earlier := range worker.SnapshotFacts(f) {
				v.apply(earlier, atUs)
			}
		}
	case *eventv1.ProfileReported:
		w.Claim = f.Profile
	case *eventv1.ChallengePassed:
		w.Proven = f.Proven
	case *eventv1.ChallengeFailed:
		if f.Kind != eventv1.ChallengeKind_CHALLENGE_KIND_GPU { // The worker can run without a GPU.
			v.last = "challenge failed: " + enumName(f.Reason.String(), "REJECTION_REASON_")
		}
	case *eventv1.WorkerAdmitted:
		w.Tier = f.Tier
		w.Proven = f.Proven
		v.rejected = false
		v.last = ""
	case *eventv1.AdmissionRejected:
		v.rejected = true
		w.Tier = 0
		v.last = enumName(f.Reason.String(), "REJECTION_REASON_") + ": " + f.Detail
	case *eventv1.TierChanged:
		w.Tier = f.To
		v.last = f.Why
	case *eventv1.WorkerConnected:
		w.Group = f.Group
		w.LastSeenUs = atUs
		v.connected = true
	case *eventv1.WorkerDisconnected:
		w.LastSeenUs = atUs
		v.connected = false
		v.last = f.Why
	case *eventv1.ReliabilityChanged:
		w.Record = addTally(w.Record, f.Delta)
		w.LastSeenUs = atUs
	case *eventv1.WorkerQuarantined:
		v.quarantine = f
	case *eventv1.QuarantineEnded:
		v.quarantine = nil
	case *eventv1.WorkerDrained:
		v.draining = true
		v.stateDetail = f.Reason
	case *eventv1.WorkerBanned:
		v.banned = true
		v.stateDetail = f.Reason
	case *eventv1.WorkerNameModerated:
		w.NameHidden = f.Hidden
	case *eventv1.WorkerReinstated:
		v.banned = false
		v.draining = false
		v.stateDetail = ""
		v.quarantine = nil
	}
}

// finish sets the worker's state and returns the worker. If several states apply, the one that most
// strongly prevents work is used.
func (v *workerView) finish() *operatorv1.Worker {
	w := v.w
	w.Detail = v.last
	switch {
	case v.banned:
		w.State = "banned"
		w.Detail = v.stateDetail
	case v.draining:
		w.State = "draining"
		w.Detail = v.stateDetail
	case v.rejected:
		w.State = "rejected"
	case v.quarantine != nil && v.connected:
		w.State, w.Detail = "quarantined", admission.DescribeQuarantine(v.quarantine)
	case v.quarantine != nil:
		w.State, w.Detail = "disconnected", admission.DescribeQuarantine(v.quarantine)
	case v.connected:
		w.State = "connected"
	default:
		w.State = "disconnected"
	}
	return w
}

func addTally(a, b *eventv1.Tally) *eventv1.Tally {
	return &eventv1.Tally{
		Agreed:        a.GetAgreed() + b.GetAgreed(),
		Contradicted:  a.GetContradicted() + b.GetContradicted(),
		Rejected:      a.GetRejected() + b.GetRejected(),
		TimedOut:      a.GetTimedOut() + b.GetTimedOut(),
		Dropped:       a.GetDropped() + b.GetDropped(),
		Failed:        a.GetFailed() + b.GetFailed(),
		Fuel:          a.GetFuel() + b.GetFuel(),
		ChecksPassed:  a.GetChecksPassed() + b.GetChecksPassed(),
		Refuted:       a.GetRefuted() + b.GetRefuted(),
		Redone:        a.GetRedone() + b.GetRedone(),
		RingersPassed: a.GetRingersPassed() + b.GetRingersPassed(),
		RingersFailed: a.GetRingersFailed() +
			b.GetRingersFailed(),
	}
}

func checkWorkerKey(key []byte) error {
	if len(key) != ed25519.PublicKeySize {
		return invalidField("key", "must be 32 bytes long")
	}
	return nil
}

// complete sets the fields that the worker's facts do not contain.
func (svc *workerService) complete(w *operatorv1.Worker) {
	w.Tag = leaderboard.Tag(w.Key)
	w.Pool = svc.pools.Latest(w.Key).Pool
	if svc.live == nil {
		return
	}
	if l, ok := svc.live(w.Key); ok {
		w.Credits = l.Credits
		w.InFlight = l.InFlight
	}
}

// readWorker returns a worker's state, or errNotFound.
func (svc *workerService) readWorker(ctx context.Context, key []byte) (*workerView, error) {
	if err := checkWorkerKey(key); err != nil {
		return nil, err
	}
	v := &workerView{w: &operatorv1.Worker{Key: key}}
	stream := actors.WorkerAddress(key).Stream()
	err := svc.entities.readFacts(ctx, stream, events.Span{}, func(f events.Fact, r events.Record) bool {
		v.apply(f, r.Time.UnixMicro())
		return true
	})
	if err == nil && !v.known {
		err = missingStream(stream)
	}
	return v, err
}

// GetWorker returns a worker's current state.
func (svc *workerService) GetWorker(
	ctx context.Context, req *operatorv1.GetWorkerRequest,
) (*operatorv1.GetWorkerResponse, error) {
	v, err := svc.readWorker(ctx, req.Key)
	if err != nil {
		return nil, err
	}
	w := v.finish()
	svc.complete(w)
	return &operatorv1.GetWorkerResponse{Worker: w}, nil
}

// DrainWorker lets a worker finish its current tasks and stops giving it new ones.
func (svc *workerService) DrainWorker(
	ctx context.Context, req *operatorv1.DrainWorkerRequest,
) (*operatorv1.DrainWorkerResponse, error) {
	err := svc.sendWorkerCommand(ctx, req.Key, req.Reason, false, &eventv1.Command{Kind: &eventv1.Command_DrainWorker{
		DrainWorker: &eventv1.DrainWorker{By: callerOf(ctx).name, Reason: req.Reason},
	}})
	return &operatorv1.DrainWorkerResponse{}, err
}

// BanWorker takes a worker's tasks away and refuses the worker from now on.
func (svc *workerService) BanWorker(
	ctx context.Context, req *operatorv1.BanWorkerRequest,
) (*operatorv1.BanWorkerResponse, error) {
	err := svc.sendWorkerCommand(ctx, req.Key, req.Reason, true, &eventv1.Command{Kind: &eventv1.Command_BanWorker{
		BanWorker: &eventv1.BanWorker{By: callerOf(ctx).name, Reason: req.Reason},
	}})
	if caught := svc.describer.caught; err == nil && caught != nil {
		// The caller may list the marked pipelines next. The ban holds even if this wait for the projection fails.
		_, _, _ = caught(ctx, 0, true)
	}
	return &operatorv1.BanWorkerResponse{}, err
}

// ReinstateWorker ends a drain, a quarantine or a ban.
func (svc *workerService) ReinstateWorker(
	ctx context.Context, req *operatorv1.ReinstateWorkerRequest,
) (*operatorv1.ReinstateWorkerResponse, error) {
	err := svc.sendWorkerCommand(ctx, req.Key, req.Reason, false, &eventv1.Command{Kind: &eventv1.Command_ReinstateWorker{
		ReinstateWorker: &eventv1.ReinstateWorker{By: callerOf(ctx).name, Reason: req.Reason},
	}})
	return &operatorv1.ReinstateWorkerResponse{}, err
}

func (svc *workerService) sendWorkerCommand(
	ctx context.Context, key []byte, reason string, needed bool, cmd *eventv1.Command,
) error {
	if err := checkReason(reason, needed); err != nil {
		return err
	}
	if _, err := svc.readWorker(ctx, key); err != nil {
		return err
	}
	_, err := svc.orchestrator.Do(ctx, actors.WorkerAddress(key), cmd)
	return err
}

// ListWorkers lists workers.
func (svc *workerService) ListWorkers(
	ctx context.Context, req *operatorv1.ListWorkersRequest,
) (*operatorv1.ListWorkersResponse, error) {
	if len(req.Search) > maxSearch {
		return nil, invalidField("search", "must be at most 64 characters, the length of a key in hexadecimal")
	}
	cursor, page, err := openPage(req.PageSize, req.PageToken, "workers", req.Tier, req.State, req.Search)
	if err != nil {
		return nil, err
	}
	q := readmodel.WorkerQuery{
		Page:   page,
		Tiers:  filterOf(req.Tier),
		States: filterOf(readmodel.WorkerState(req.State)),
		Search: req.Search,
	}
	rows, next, err := svc.catalogue.Workers(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, w := range rows {
		svc.complete(w)
	}
	res := &operatorv1.ListWorkersResponse{Workers: rows, NextPageToken: cursor.token(next)}
	if req.Counts && svc.counts != nil {
		res.Counts, err = svc.counts.CountWorkers(ctx, q)
	}
	return res, err
}
