package operator

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

const (
	eventBatch      = 256     // events per response
	eventBatchBytes = 1 << 20 // data and metadata per response
	maxTypes        = 64      // type prefixes per request
)

var eventServiceDecl = service{
	name: op.EventServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewEventServiceHandler(a.eventService, opts)
	},
	procedures: map[string]procedure{
		// Clients may read only the streams of their own work.
		op.EventServiceReadEventsProcedure: {roles: access.Everyone, heartbeat: eventsHeartbeat},
	},
	limits: fieldLimits{
		"shardy.operator.v1.ReadEventsRequest.types": maxTypes,
	},
	errors: []mapping{
		{err: errPosition, code: connect.CodeInvalidArgument, reason: "BAD_POSITION"},
	},
}

// eventService streams the log's records.
type eventService struct {
	log      Log
	entities *entityReader
}

func newEventService(c *components) *eventService {
	return &eventService{
		log:      c.deps.Log,
		entities: c.entities,
	}
}

// ReadEvents streams the events of one stream or of the whole log. With follow set, it then waits
// for new events. A client may read only the streams of its own jobs, slots and pipelines.
func (svc *eventService) ReadEvents(
	ctx context.Context, req *operatorv1.ReadEventsRequest, out *connect.ServerStream[operatorv1.ReadEventsResponse],
) error {
	c := callerOf(ctx)
	if err := svc.checkEvents(ctx, c, req); err != nil {
		return err
	}
	p := newPump(ctx, func(ctx context.Context) iter.Seq2[events.Tick, error] { return svc.source(ctx, req) })
	s := &eventSender{redactor: newRedactor(svc.entities, c), limit: int(req.Limit), out: out}
	err := s.drain(ctx, p.ticks)
	failed := p.end()
	switch {
	case err != nil || s.full():
		return err
	case failed != nil:
		return explainPosition(req.After, failed)
	}
	return context.Cause(ctx)
}

// explainPosition converts the error of a read that began after a position from the request. Positions need
// not be consecutive, and a log may refuse one that lies between two events.
func explainPosition(after uint64, err error) error {
	if after != 0 && errors.Is(err, events.ErrInvalid) {
		return fmt.Errorf("after %d: %w", after, errPosition)
	}
	return err
}

func (svc *eventService) checkEvents(ctx context.Context, c *caller, req *operatorv1.ReadEventsRequest) error {
	switch {
	case len(req.Stream) > events.MaxStreamName:
		return invalidField("stream", "is too long")
	case len(req.Types) > maxTypes:
		return invalidField("types", "has too many entries")
	case req.Stream != "" && (req.After != 0 || len(req.Types) > 0):
		return invalidField("after", "after and types apply to the whole log and cannot be combined with stream")
	case req.Stream == "" && req.From != 0:
		return invalidField("from", "is allowed only together with stream")
	}
	for _, t := range req.Types {
		if t == "" || len(t) > events.MaxTypeName {
			return invalidField("types", "each prefix must have 1 to 128 bytes")
		}
	}
	if !c.Is(access.Client) {
		return nil
	}
	return svc.checkStreamOwner(ctx, c, req.Stream)
}

// checkStreamOwner returns an error unless the stream belongs to one of the client's jobs or
// pipelines.
func (svc *eventService) checkStreamOwner(ctx context.Context, c *caller, stream string) error {
	entityType, id, _ := strings.Cut(stream, "-")
	switch entityType {
	case actors.JobType:
		_, err := svc.entities.jobSpec(ctx, c, id)
		return err
	case actors.AssignmentType:
		job, _, err := actors.ParseSlotID(id)
		if err != nil {
			return invalidField("stream", "is not a valid name of a slot stream")
		}
		_, err = svc.entities.jobSpec(ctx, c, job)
		return err
	case actors.PipelineType:
		_, err := svc.entities.pipelineTenant(ctx, c, id)
		return err
	default:
		return errRole
	}
}

// source returns the events that the request selects. To follow a single stream, it reads the
// stream to its end and then tails the log from that position.
func (svc *eventService) source(ctx context.Context, req *operatorv1.ReadEventsRequest) iter.Seq2[events.Tick, error] {
	all := events.Filter{Types: req.Types}
	switch {
	case req.Stream == "" && req.Follow:
		return svc.log.Tail(ctx, events.Position(req.After), all)
	case req.Stream == "":
		return asTicks(svc.log.ReadAll(ctx, events.Position(req.After), all))
	case !req.Follow:
		return asTicks(svc.log.Read(ctx, req.Stream, events.Span{From: req.From, Limit: int(req.Limit)}))
	}
	return func(yield func(events.Tick, error) bool) {
		position, err := svc.log.Head(ctx)
		if err != nil {
			yield(events.Tick{}, err)
			return
		}
		for t, err := range asTicks(svc.log.Read(ctx, req.Stream, events.Span{From: req.From})) {
			if !yield(t, err) || err != nil {
				return
			}
			position = max(position, t.Pos)
		}
		for t, err := range svc.log.Tail(ctx, position, events.Filter{Streams: []string{req.Stream}}) {
			// Skip other streams whose names start with this one's, which the filter also matches.
			if t.Event != nil && t.Event.Stream != req.Stream {
				continue
			}
			if !yield(t, err) || err != nil {
				return
			}
		}
	}
}

func asTicks(records iter.Seq2[events.Record, error]) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		for r, err := range records {
			if !yield(events.Tick{Event: &r, Pos: r.Pos}, err) {
				return
			}
		}
	}
}

// eventSender batches the events that are ready into responses, without waiting for more.
type eventSender struct {
	*redactor
	limit int // 0 means no limit
	sent  int
	live  bool
	out   *connect.ServerStream[operatorv1.ReadEventsResponse]
}

func (s *eventSender) full() bool { return s.limit > 0 && s.sent >= s.limit }

func (s *eventSender) drain(ctx context.Context, ticks <-chan events.Tick) error {
	for t := range ticks {
		res, size := &operatorv1.ReadEventsResponse{}, 0
		for more := true; more; {
			n, err := s.add(ctx, res, t)
			if err != nil {
				return err
			}
			size += n
			if s.full() || len(res.Events) >= eventBatch || size >= eventBatchBytes {
				break
			}
			select {
			case t, more = <-ticks:
			default:
				more = false
			}
		}
		if len(res.Events) == 0 && res.Live == s.live {
			continue
		}
		s.live = res.Live
		if err := s.out.Send(res); err != nil {
			return err
		}
		if s.full() {
			return nil
		}
	}
	return nil
}

// add appends a tick's event to the response and returns the event's size in bytes.
func (s *eventSender) add(ctx context.Context, res *operatorv1.ReadEventsResponse, t events.Tick) (int, error) {
	res.Live = t.Live
	if t.Event == nil {
		return 0, nil
	}
	e, err := s.event(ctx, *t.Event)
	if err != nil {
		return 0, fmt.Errorf("%s/%d: %w", t.Event.Stream, t.Event.Rev, err)
	}
	res.Events = append(res.Events, e)
	s.sent++
	return len(e.Data) + len(e.Meta) + len(e.DataJson) + len(e.MetaJson), nil
}
