package esdbserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"

	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

type groupStream = grpc.GenericServerStream[esdbv1.GroupReadRequest, esdbv1.GroupReadResponse]

// readGroup serves one consumer of a group. It sends events as they are dispatched, and receives
// acknowledgements.
func (s *Server) readGroup(ss *groupStream) error {
	m, err := ss.Recv()
	if err == io.EOF {
		return invalid("the call contains no request message")
	}
	if err != nil {
		return err
	}
	o := m.GetOptions()
	if o == nil {
		return invalid("the first message must hold the options")
	}
	if s.cfg.ReadOnly {
		return denied("the server is read-only")
	}
	if o.GetBufferSize() < 1 {
		return invalid("the buffer size is %d, want at least 1", o.GetBufferSize())
	}
	source := nameOf(o.GetStreamIdentifier())
	if err := s.authorizeRead(ss.Context(), source); err != nil {
		return err
	}
	release, err := s.acquireSubscription()
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := s.withShutdown(ss.Context())
	defer cancel()
	g, err := s.groups.get(ctx, source, o.GetGroupName())
	if err != nil {
		return err
	}
	size := int(min(o.GetBufferSize(), maxReaderBuffer))
	r := &groupReader{user: callerOf(ss.Context()).name, ch: make(chan *delivery, size), size: size, free: size}
	if p, ok := peer.FromContext(ctx); ok {
		r.addr = p.Addr.String()
	}
	// The confirmation must be sent first, because clients wait for it.
	if err := ss.Send(&esdbv1.GroupReadResponse{Content: &esdbv1.GroupReadResponse_Confirmation{
		Confirmation: &esdbv1.GroupReadResponse_SubscriptionConfirmation{SubscriptionId: groupKey(sourceName(source), g.name)},
	}}); err != nil {
		return err
	}
	if err := g.join(r); err != nil {
		return g.endError(err)
	}
	defer g.leave(r)
	answers := make(chan error, 1)
	s.work.Go(func() { answers <- g.receiveAcks(ss, r) }) // The goroutine exits when the call ends.
	text := o.GetUuidOption().GetText() != nil
	for {
		select {
		case d := <-r.ch:
			if len(r.ch) == size-1 { // The group may be waiting for space in the channel.
				g.wake()
			}
			m, err := g.message(ctx, d, text)
			if err == nil {
				err = ss.Send(m)
			}
			if err != nil {
				return err
			}
		case err := <-answers:
			return err
		case <-g.dropped:
			return g.endError(errGroupDropped)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (g *group) endError(err error) error {
	if errors.Is(err, errGroupDropped) {
		return refuse(codes.Canceled, "Subscription group "+g.name+" on stream "+sourceName(g.source)+" was dropped.",
			groupTrailers("persistent-subscription-dropped", g.source, g.name)...)
	}
	return err
}

// receiveAcks handles a reader's acks and nacks. It returns nil when the client closes its side of
// the call.
func (g *group) receiveAcks(ss *groupStream, r *groupReader) error {
	for {
		m, err := ss.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		switch v := m.GetContent().(type) {
		case *esdbv1.GroupReadRequest_Ack_:
			err = g.ack(r, v.Ack.GetIds())
		case *esdbv1.GroupReadRequest_Nack_:
			err = g.nack(r, v.Nack)
			if err == nil && v.Nack.GetAction() == esdbv1.GroupReadRequest_Nack_ACTION_STOP {
				err = g.endError(errGroupDropped)
			}
		default:
			err = invalid("the message is neither an ack nor a nack")
		}
		if err != nil {
			return err
		}
	}
}

// message builds the response for a delivery. If the event is a link and the group resolves links,
// the response also contains the target. The reader acknowledges it with the ID of the link.
func (g *group) message(ctx context.Context, d *delivery, text bool) (*esdbv1.GroupReadResponse, error) {
	e := &esdbv1.GroupReadResponse_ReadEvent{
		Position: &esdbv1.GroupReadResponse_ReadEvent_CommitPosition{CommitPosition: uint64(d.record.Pos)},
		Count:    &esdbv1.GroupReadResponse_ReadEvent_RetryCount{RetryCount: d.tries},
	}
	if _, _, ok := parseLink(d.record); ok && g.config().GetSettings().GetResolveLinks() {
		to, err := g.s.resolveFor(ctx, callerOf(ctx), d.record)
		if err != nil {
			return nil, err
		}
		e.Link = recordedEvent(d.record, text)
		if to != nil {
			e.Event = recordedEvent(to, text)
		}
	} else {
		e.Event = recordedEvent(d.record, text)
	}
	return &esdbv1.GroupReadResponse{Content: &esdbv1.GroupReadResponse_Event{Event: e}}, nil
}

// info returns the settings and statistics of the group in the protocol's format.
func (g *group) info() *esdbv1.GroupInfo {
	g.mu.Lock()
	defer g.mu.Unlock()
	t := g.cfg.GetSettings()
	strategy := t.GetConsumerStrategy()
	if strategy == "" {
		strategy = map[bool]string{true: "RoundRobin", false: "DispatchToSingle"}[t.GetStrategy() == esdbv1.GroupSettings_STRATEGY_ROUND_ROBIN]
	}
	flying := 0
	for _, fs := range g.inFlight {
		flying += len(fs)
	}
	i := &esdbv1.GroupInfo{
		EventSource: sourceName(g.source), GroupName: g.name, Status: "Live",
		TotalItems: g.dispatched, ResolveLinkTos: t.GetResolveLinks(),
		StartFrom:                     g.formatPosition(g.cfg.GetStart()),
		MessageTimeoutMilliseconds:    int32(messageTimeout(t) / time.Millisecond),
		ExtraStatistics:               t.GetExtraStatistics(),
		MaxRetryCount:                 t.GetMaxRetryCount(),
		LiveBufferSize:                t.GetLiveBufferSize(),
		BufferSize:                    t.GetHistoryBufferSize(),
		ReadBatchSize:                 t.GetReadBatchSize(),
		CheckpointAfterMilliseconds:   int32(checkpointAfter(t) / time.Millisecond),
		MinCheckpointCount:            t.GetMinCheckpointCount(),
		MaxCheckpointCount:            t.GetMaxCheckpointCount(),
		ReadBufferCount:               int32(len(g.ready)),
		RetryBufferCount:              int32(len(g.retries)),
		TotalInFlightMessages:         int32(flying),
		OutstandingMessagesCount:      int32(len(g.unsettled.items)),
		NamedConsumerStrategy:         strategy,
		MaxSubscriberCount:            t.GetMaxSubscriberCount(),
		ParkedMessageCount:            int64(g.parked.end - g.parked.next),
		LastKnownEventPosition:        g.formatLastPosition(g.unsettled.bound),
		LastCheckpointedEventPosition: g.formatLastPosition(g.checkpointed),
	}
	for _, r := range g.readers {
		i.Connections = append(i.Connections, &esdbv1.GroupInfo_Connection{
			From: r.addr, Username: r.user, TotalItems: r.total, AvailableSlots: int32(r.free), InFlightMessages: int32(r.size - r.free),
		})
	}
	return i
}

// formatPosition formats n, which is a revision if the group follows a stream and a position if it
// follows the whole log.
func (g *group) formatPosition(n uint64) string {
	if g.source == "" {
		return fmt.Sprintf("C:%d/P:%d", n, n)
	}
	return strconv.FormatUint(n, 10)
}

// formatLastPosition formats the revision or position below-1 as formatPosition does. It returns ""
// if there is no such revision or position.
func (g *group) formatLastPosition(below uint64) string {
	if below == 0 || g.source == "" && below == 1 {
		return ""
	}
	return g.formatPosition(below - 1)
}
