package client

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// An Opener makes a streaming call. It is called again after a lost connection, and must then request
// the data that is still missing.
type Opener[T any] = func(context.Context) (*connect.ServerStreamForClient[T], error)

// Stream yields the messages of a streaming call until it ends, or an error as the last element. It
// reopens the stream when its connection fails, at the next address if there are several. If no
// orchestrator has responded to the client yet, it tries each address once and does not wait, unless
// one of them reports that its event log is unavailable.
func Stream[T any](ctx context.Context, c *Client, open Opener[T]) iter.Seq2[*T, error] {
	return streamWithProgress(ctx, c, open, func(*T) bool { return true })
}

// streamWithProgress is like [Stream], but a message ends an outage only if advances returns true for it.
func streamWithProgress[T any](ctx context.Context, c *Client, open Opener[T], advances func(*T) bool) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		s := &resumedStream[T]{client: c, open: open}
		err := s.receive(ctx, func(m *T) bool {
			// A stream that is confirmed may still fail at its first read of the log.
			if advances(m) && (!s.refused || hasContent(m)) {
				s.endOutage()
			}
			return yield(m, nil)
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// hasContent reports whether a message is more than a heartbeat or the confirmation that a stream is open.
func hasContent(message any) bool {
	if watch, ok := message.(*operatorv1.WatchJobsResponse); ok {
		return len(watch.Updates) > 0
	}
	m, _ := message.(proto.Message)
	return proto.Size(m) > 0
}

// Download writes the content that a streaming call carries and returns its size. data extracts the
// bytes from a message. It reopens the stream as [Stream] does. A reopened stream may repeat bytes that
// were already written, and Download skips those, which is correct because the content is immutable. A
// reopened stream starts at offset 0 unless its messages declare an offset with GetAt.
func Download[T any](ctx context.Context, c *Client, to io.Writer, open Opener[T], data func(*T) []byte) (size uint64, err error) {
	var offset uint64 // position of the current stream in the content
	s := &resumedStream[T]{client: c, open: func(ctx context.Context) (*connect.ServerStreamForClient[T], error) {
		offset = 0
		return open(ctx)
	}}
	var writeErr error
	err = s.receive(ctx, func(m *T) bool {
		part := data(m)
		if x, ok := any(m).(interface{ GetAt() uint64 }); ok {
			offset = max(offset, x.GetAt())
		}
		fresh := part[min(size-offset, uint64(len(part))):]
		offset += uint64(len(part))
		if len(fresh) > 0 {
			s.endOutage()
			size += uint64(len(fresh))
			_, writeErr = to.Write(fresh)
		}
		return writeErr == nil
	})
	if writeErr != nil {
		return size, writeErr
	}
	return size, err
}

// A resumedStream is a streaming call that outlasts its connections.
type resumedStream[T any] struct {
	client   *Client
	open     Opener[T]
	outage   outage
	throttle throttle
	failures allFailedError // of the addresses that were tried since the last backoff
	refused  bool           // an orchestrator has ended the stream with an error during this outage
	opened   time.Time      // when the current connection began
	flowed   bool           // the current connection has delivered content or a heartbeat
}

// endOutage records that the stream has made progress. Not every message is progress, because a stream
// may send the same ones and then fail at every attempt.
func (s *resumedStream[T]) endOutage() {
	s.outage.reset(s.client)
	s.throttle = throttle{}
	s.failures, s.refused = allFailedError{}, false
}

// receive calls do for each message, until the stream ends or do returns false.
func (s *resumedStream[T]) receive(ctx context.Context, do func(*T) bool) error {
	c := s.client
	defer s.outage.abandon(c)
	ctx = c.histories.begin(ctx)
	for {
		at := c.addresses.current()
		err := s.receiveOnce(ctx, do)
		if endsOutage(err) {
			s.endOutage()
		}
		if err == nil || ctx.Err() != nil || !isConnectionError(err) {
			return err
		}
		s.refused = s.refused || Reason(err) != ""
		c.addresses.advance(at)
		s.failures.add(c.addresses.all[at], err)
		more := s.addressFailed(err)
		_, allTried := errors.AsType[*allFailedError](err) // A unary call inside open has already tried every address.
		if more && !allTried && len(s.failures.errs) < len(c.addresses.all) {
			continue
		}
		if i := slices.IndexFunc(s.failures.errs, isOverload); i >= 0 {
			if err := s.throttle.wait(ctx, c, s.failures.errs[i]); err != nil {
				return err
			}
			s.failures = allFailedError{}
			continue
		}
		if !allTried && len(c.addresses.all) > 1 {
			err = &allFailedError{s.failures.addresses, s.failures.errs}
		}
		s.failures = allFailedError{}
		pause, ok := s.outage.backOff(c, c.transferRetries(err), s.workStatus(), err)
		if !ok {
			return err
		}
		if ctxtime.Sleep(ctx, pause) != nil {
			return interruptedRetry(ctx, err)
		}
	}
}

// addressFailed is the stream's [failureObserver].
func (s *resumedStream[T]) addressFailed(err error) bool {
	began := s.opened
	if s.flowed {
		began = time.Now()
	}
	return s.outage.addressFailed(s.client, s.client.transferRetries(err), s.workStatus(), began, err)
}

func (s *resumedStream[T]) workStatus() string {
	if s.client.submitted.Load() {
		return "the submitted work continues, "
	}
	return ""
}

// receiveOnce is like receive for a single connection.
func (s *resumedStream[T]) receiveOnce(ctx context.Context, do func(*T) bool) (err error) {
	streamCtx, watchdog := withIdleWatchdog(ctx, len(s.client.addresses.all) > 1)
	defer func() { err = mapClosedConnection(ctx, mapForeignTimeout(ctx, watchdog.end(err))) }()
	s.opened, s.flowed = time.Now(), false
	stream, err := s.open(withOwnRetries(streamCtx, s.addressFailed))
	if err != nil {
		return err
	}
	defer stream.Close()
	var first time.Time // when the first message arrived
	hasLasted := func() bool { return !first.IsZero() && time.Since(first) > maxBackoff }
	for stream.Receive() {
		watchdog.Stop() // The time spent in do does not count as silence.
		s.client.answered.Store(true)
		if !s.flowed && (hasLasted() || hasContent(stream.Msg())) {
			s.flowed = true
			s.client.served.Store(true)
		}
		if first.IsZero() {
			first = time.Now()
		} else if hasLasted() { // A stream that lasts until a heartbeat is healthy.
			s.endOutage()
		}
		if !do(stream.Msg()) {
			return nil
		}
		watchdog.start()
	}
	// A proxy may cut a healthy stream before its first heartbeat. Such an error has no reason.
	if hasLasted() && streamCtx.Err() == nil && Reason(stream.Err()) == "" {
		s.endOutage()
	}
	return explainStreamError(stream.Err())
}
