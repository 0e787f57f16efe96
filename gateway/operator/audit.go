package operator

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/transparency"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// MaxAudits is the maximum number of concurrent audits of single jobs. Each audit reads a job's
// records and verifies every signature.
const MaxAudits = 2

var auditServiceDecl = service{
	name: op.AuditServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewAuditServiceHandler(a.auditService, opts)
	},
	procedures: map[string]procedure{
		op.AuditServiceExplainVerdictProcedure: {roles: access.Everyone},
		op.AuditServiceGetBundleProcedure: {
			roles:     access.Submitters,
			heartbeat: constantHeartbeat(&operatorv1.GetBundleResponse{}),
		},
	},
	errors: []mapping{
		{err: audit.ErrTooLarge, code: connect.CodeResourceExhausted, reason: "TOO_MANY_RECORDS"},
		{err: ErrTreeBehind, code: connect.CodeUnavailable, reason: "NOT_SIGNED_YET"},
		{err: transparency.ErrBeyond, code: connect.CodeUnavailable, reason: "NOT_SIGNED_YET"},
		{err: transparency.ErrNone, code: connect.CodeUnavailable, reason: "NOT_SIGNED_YET"},
		{err: transparency.ErrGone, code: connect.CodeNotFound, reason: "NOT_FOUND"},
		{err: transparency.ErrHistory, code: connect.CodeDataLoss, reason: "CORRUPT"},
		{err: transparency.ErrProof, code: connect.CodeDataLoss, reason: "CORRUPT"},
	},
}

// auditService explains verdicts and exports their evidence.
type auditService struct {
	log      Log
	blobs    Blobs
	status   func(ctx context.Context) (*operatorv1.GetStatusResponse, error) // may be nil
	prover   audit.Prover                                                     // may be nil
	entities *entityReader

	audits auditSemaphore
}

func newAuditService(c *components) *auditService {
	return &auditService{
		log:      c.deps.Log,
		blobs:    c.deps.Blobs,
		status:   c.deps.Status,
		prover:   c.deps.Prover,
		entities: c.entities,
		audits:   make(auditSemaphore, MaxAudits),
	}
}

// auditSemaphore limits concurrent audits. Unlike semaphore, it waits for as long as the context
// allows.
type auditSemaphore chan struct{}

func (q auditSemaphore) acquire(ctx context.Context) error {
	select {
	case q <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (q auditSemaphore) release() { <-q }

// ExplainVerdict returns a job's history as reconstructed from its records. Results are withheld
// from callers who may not see them, or may not see them yet.
func (svc *auditService) ExplainVerdict(
	ctx context.Context, req *operatorv1.ExplainVerdictRequest,
) (*operatorv1.ExplainVerdictResponse, error) {
	c := callerOf(ctx)
	if _, err := svc.entities.jobSpec(ctx, c, req.Id); err != nil {
		return nil, err
	}
	if err := svc.audits.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.audits.release()
	story, err := audit.Explain(ctx, svc.log, req.Id)
	if err != nil {
		return nil, err
	}
	if !c.SeesResults(isFinalPhase(story.Phase)) {
		audit.Withhold(story)
	}
	return &operatorv1.ExplainVerdictResponse{Story: story, Lines: audit.Tell(story)}, nil
}

// isFinalPhase reports whether no further replica of a job in this phase will be computed.
func isFinalPhase(p auditv1.JobPhase) bool {
	return p == auditv1.JobPhase_JOB_PHASE_VERIFIED || p == auditv1.JobPhase_JOB_PHASE_CANCELLED ||
		p == auditv1.JobPhase_JOB_PHASE_DISCARDED
}

// GetBundle streams an audit bundle, a file that proves a job's verdict. The bundle contains the
// unredacted records, so only admins may fetch it before the job has reached a final state.
func (svc *auditService) GetBundle(
	ctx context.Context, req *operatorv1.GetBundleRequest, out *connect.ServerStream[operatorv1.GetBundleResponse],
) error {
	c := callerOf(ctx)
	v, err := svc.entities.readJob(ctx, c, req.Id)
	if err != nil {
		return err
	}
	if !c.SeesUndecided() && !secrecy.Ends(v.job.State) {
		return fmt.Errorf("%w: it is %s", errHidden, enumName(v.job.State.String(), "JOB_STATE_"))
	}
	if err := svc.audits.acquire(ctx); err != nil {
		return err
	}
	defer svc.audits.release()
	job, err := audit.Collect(ctx, svc.log, req.Id)
	if err != nil {
		return err
	}
	opts := audit.BundleOptions{Prover: svc.prover, Software: svc.software(ctx), MadeUs: time.Now().UnixMicro()}
	if !req.NoContent {
		opts.Content = bundleContents{svc.blobs}
	}
	w := bufio.NewWriterSize(partWriter(func(p []byte) error {
		return out.Send(&operatorv1.GetBundleResponse{Data: p})
	}), partBytes)
	if _, err := job.WriteBundle(ctx, w, opts); err != nil {
		return err
	}
	return w.Flush()
}

// software returns the program name and version to record in an audit bundle.
func (svc *auditService) software(ctx context.Context) string {
	if svc.status != nil {
		if s, err := svc.status(ctx); err == nil {
			return "shardy " + s.GetVersion()
		}
	}
	return "shardy"
}

// partWriter is an io.Writer that sends its input in messages of at most partBytes.
type partWriter func([]byte) error

func (send partWriter) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		part := p[:min(len(p), partBytes)]
		if err := send(part); err != nil {
			return n - len(p), err
		}
		p = p[len(part):]
	}
	return n, nil
}

// bundleContents reads the blobs that go into an audit bundle.
type bundleContents struct{ from Blobs }

func (b bundleContents) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	content, size, err := b.from.Open(ctx, sum)
	if errors.Is(err, blobs.ErrNotFound) {
		return nil, fmt.Errorf("%w: %w", events.ErrNotFound, err)
	}
	if err != nil {
		return nil, openError(sum[:], err)
	}
	defer content.Close()
	if size > blocks.MaxWhole {
		// Too large to include; the bundle keeps only its hash.
		return nil, fmt.Errorf("%w: content of %d bytes", events.ErrNotFound, size)
	}
	data, err := io.ReadAll(io.LimitReader(content, size+1))
	if err != nil {
		return nil, readError(sum[:], err)
	}
	return data, nil
}
