package forward

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// namedErrors holds the errors that callers test for with errors.Is. The keys identify them between
// members and must not change. TestErrorsRoundTrip checks that none is missing.
var namedErrors = func() map[string]error {
	all := catalog.Refusals()
	maps.Copy(all, undeclaredErrors)
	return all
}()

// undeclaredErrors holds the errors that package catalog does not know.
var undeclaredErrors = map[string]error{
	"actors.ErrUnknownFact":    actors.ErrUnknownFact,
	"actors.ErrUnknownCommand": actors.ErrUnknownCommand,
	"actors.ErrDeleted":        actors.ErrDeleted,
	"actors.ErrOpen":           actors.ErrOpen,
	"actors.ErrOtherWork":      actors.ErrOtherWork,
	"actors.ErrErasing":        actors.ErrErasing,
	"deletion.ErrInvalid":      deletion.ErrInvalid,
	"deletion.ErrTaken":        deletion.ErrTaken,
	"deletion.ErrStale":        deletion.ErrStale,
	"actors.ErrUndecidable":    actors.ErrUndecidable,

	"events.ErrConflict":    events.ErrConflict,
	"events.ErrNotFound":    events.ErrNotFound,
	"events.ErrDeleted":     events.ErrDeleted,
	"events.ErrTooLarge":    events.ErrTooLarge,
	"events.ErrInvalid":     events.ErrInvalid,
	"events.ErrUnavailable": events.ErrUnavailable,
	"events.ErrDenied":      events.ErrDenied,
	"events.ErrClosed":      events.ErrClosed,
	"events.ErrUnsupported": events.ErrUnsupported,
	"events.ErrDropped":     events.ErrDropped,
	"events.ErrCorrupt":     events.ErrCorrupt,
	"events.ErrUnknownType": events.ErrUnknownType,
	"events.ErrMalformed":   events.ErrMalformed,
	"events.ErrCorruptBlob": events.ErrCorruptBlob,
	"events.ErrBadID":       events.ErrBadID,
	"events.ErrSkipped":     events.ErrSkipped,

	"host.ErrBusy":             hosterr.ErrBusy,
	"host.ErrStopped":          hosterr.ErrStopped,
	"host.ErrUpgrading":        hosterr.ErrUpgrading,
	"host.ErrUnknownRoom":      hosterr.ErrUnknownEntityType,
	"host.ErrFenced":           hosterr.ErrFenced,
	"context.DeadlineExceeded": context.DeadlineExceeded,
	"context.Canceled":         context.Canceled,
}

// errMalformedReply reports a reply that cannot be encoded or decoded.
var errMalformedReply = errors.New("malformed reply from another cluster member")

// encodeReply converts an entity's reply or error to a message.
func encodeReply(reply any, err error) *clusterv1.Answer {
	a := new(clusterv1.Answer)
	if err != nil {
		a.Refusal = &clusterv1.Refusal{Text: err.Error()}
		for name, refusal := range namedErrors {
			if errors.Is(err, refusal) {
				a.Refusal.Names = append(a.Refusal.Names, name)
			}
		}
		slices.Sort(a.Refusal.Names)
		return a
	}
	switch r := reply.(type) {
	case nil:
	case job.SubmitReply:
		a.Reply = &clusterv1.Answer_Job{Job: &clusterv1.Submitted{Id: r.ID, Existing: r.Existing}}
	case pipeline.SubmitReply:
		a.Reply = &clusterv1.Answer_Pipeline{Pipeline: &clusterv1.Submitted{Id: r.ID, Existing: r.Existing}}
	case worker.ConnectReply:
		a.Reply = &clusterv1.Answer_Connected{Connected: &clusterv1.Connected{
			Tier: r.Tier, Profile: r.Profile, Proven: r.Proven, ProofValid: r.ProofValid, Drained: r.Drained,
		}}
	case worker.AdmitReply:
		v := &clusterv1.Admission{Tier: r.Tier, Proven: r.Proven, ChunkBytes: r.ChunkBytes}
		if r.Rejection != nil {
			v.Rejection, v.Detail = r.Rejection.Reason, r.Rejection.Detail
		}
		a.Reply = &clusterv1.Answer_Admission{Admission: v}
	case worker.Standing:
		a.Reply = &clusterv1.Answer_Standing{Standing: &clusterv1.Standing{
			Version: r.Version, Drained: r.Drained, Trusted: r.Trusted, Quarantine: r.Quarantine,
		}}
	case assignment.ReturnReply:
		a.Reply = &clusterv1.Answer_Returned{Returned: &clusterv1.Returned{Accepted: r.Accepted, Reject: r.Reject}}
	case *eventv1.ModuleAdmitted:
		a.Reply = &clusterv1.Answer_ModuleAdmitted{ModuleAdmitted: r}
	case *eventv1.ModuleRefused:
		a.Reply = &clusterv1.Answer_ModuleRefused{ModuleRefused: r}
	default:
		a.Refusal = &clusterv1.Refusal{Text: fmt.Sprintf("%s: cannot encode a %T", errMalformedReply, reply)}
	}
	return a
}

// A remoteError is an error from another member. errors.Is matches the same named errors as it did
// there.
type remoteError struct {
	text  string
	wraps []error
}

func (r *remoteError) Error() string   { return r.text }
func (r *remoteError) Unwrap() []error { return r.wraps }

// decodeReply is the inverse of encodeReply.
func decodeReply(a *clusterv1.Answer) (any, error) {
	if r := a.Refusal; r != nil {
		err := &remoteError{text: r.Text}
		for _, name := range r.Names {
			if known := namedErrors[name]; known != nil {
				err.wraps = append(err.wraps, known)
			}
		}
		return nil, err
	}
	switch r := a.Reply.(type) {
	case nil:
		return nil, nil
	case *clusterv1.Answer_Job:
		return job.SubmitReply{ID: r.Job.GetId(), Existing: r.Job.GetExisting()}, nil
	case *clusterv1.Answer_Pipeline:
		return pipeline.SubmitReply{ID: r.Pipeline.GetId(), Existing: r.Pipeline.GetExisting()}, nil
	case *clusterv1.Answer_Connected:
		c := r.Connected
		return worker.ConnectReply{
			Tier:       c.GetTier(),
			Profile:    c.GetProfile(),
			Proven:     c.GetProven(),
			ProofValid: c.GetProofValid(),
			Drained:    c.GetDrained(),
		}, nil
	case *clusterv1.Answer_Admission:
		v := r.Admission
		reply := worker.AdmitReply{Tier: v.GetTier(), Proven: v.GetProven(), ChunkBytes: v.GetChunkBytes()}
		if v.GetRejection() != eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED {
			reply.Rejection = &admission.Rejection{Reason: v.Rejection, Detail: v.Detail}
		}
		return reply, nil
	case *clusterv1.Answer_Standing:
		s := r.Standing
		return worker.Standing{
			Version:    s.GetVersion(),
			Drained:    s.GetDrained(),
			Trusted:    s.GetTrusted(),
			Quarantine: s.GetQuarantine(),
		}, nil
	case *clusterv1.Answer_Returned:
		return assignment.ReturnReply{Accepted: r.Returned.GetAccepted(), Reject: r.Returned.GetReject()}, nil
	case *clusterv1.Answer_ModuleAdmitted:
		return r.ModuleAdmitted, nil
	case *clusterv1.Answer_ModuleRefused:
		return r.ModuleRefused, nil
	}
	return nil, fmt.Errorf("%w: %T", errMalformedReply, a.Reply)
}
