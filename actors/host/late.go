package host

import (
	"cmp"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A lateResult asks the dispatcher whether a slot may accept the result of a lapsed attempt.
type lateResult struct {
	*assignment.LateError
	req *request // routed again if it may
}

// refuse answers a request with a slot's refusal, unless the dispatcher can overrule that.
func (slotHooks) refuse(e *entityActor, req *request, refusal error) {
	// The gateway repeats a result whose append has timed out, and that append may have arrived after an erasure.
	if r := req.cmd.GetReturnResult(); r != nil && errors.Is(refusal, assignment.ErrDuplicate) {
		recorded := &eventv1.ResultReturned{Output: r.Output, Proof: r.Proof}
		refusal = cmp.Or(e.confirmContent(time.Time{}, []events.Fact{recorded}), refusal)
	}
	late, ok := errors.AsType[*assignment.LateError](refusal)
	if !ok || req.rules < 6 {
		req.reply(nil, refusal)
		return
	}
	again := &request{to: req.to, id: req.id, cmd: proto.CloneOf(req.cmd), kind: kindDispatch, onReply: req.onReply}
	again.cmd.GetReturnResult().Late = true
	req.onReply = nil
	e.parent.host.toDispatcher(&lateResult{LateError: late, req: again})
}

func (d *dispatcher) handleLateResult(m *lateResult) {
	loading := d.loading[m.Job]
	if loading != nil && loading.pending > 0 || !d.matcher.BeginLateResult(m.Job, m.Holder) {
		m.req.reply(nil, assignment.ErrStaleToken)
		return
	}
	req := *m.req
	req.onReply = func(reply any, err error) {
		d.host.toDispatcher(matcherUpdate(func(matcher *dispatch.Matcher) {
			matcher.EndLateResult(m.Job, m.Holder, err == nil)
		}))
		m.req.reply(reply, err)
	}
	d.host.route(&req)
}
