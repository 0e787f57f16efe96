package main

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"connectrpc.com/connect"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// streamer submits jobs and receives their verdicts on one RunJobs call. Jobs that queue up while a
// message is being sent are batched into the next one. A job is never delayed to fill a batch.
type streamer struct {
	stream *connect.BidiStreamForClientSimple[operatorv1.RunJobsRequest, operatorv1.RunJobsResponse]
	client *client
	load   *load

	mu      sync.Mutex // guards the fields below
	waiting []*operatorv1.NewJob
	sending bool
	next    uint64
	open    map[uint64]*job // by index within the call
}

// streamers has one streamer for each node, and submits to them in turn.
type streamers []*streamer

func (all streamers) submit(ctx context.Context, j *job, payload []byte) error {
	return all[j.id%uint64(len(all))].submit(ctx, j, payload)
}

// streamed returns a load that submits through one stream to each node until ctx is done.
func (c *client) streamed(ctx context.Context) (*load, error) {
	nodes := append([]*client{c}, c.others...)
	all := make(streamers, len(nodes))
	l := newLoad(all)
	for i, node := range nodes {
		stream, err := node.streams.RunJobs(ctx)
		if err == nil {
			_, err = stream.Receive()
		}
		if err != nil {
			return nil, fmt.Errorf("run jobs: %w", err)
		}
		all[i] = &streamer{stream: stream, client: c, load: l, open: map[uint64]*job{}}
		context.AfterFunc(ctx, func() { _ = stream.CloseRequest() })
		go all[i].receive()
	}
	return l, nil
}

// submit queues a job without waiting for the server. A refusal is reported later through
// load.fail.
func (s *streamer) submit(_ context.Context, j *job, payload []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting, s.open[s.next] = append(s.waiting, s.client.newJob(payload)), j
	s.next++
	if !s.sending {
		s.sending = true
		go s.send()
	}
	return nil
}

func (s *streamer) send() {
	for {
		// Yield, so that all goroutines that were woken by the last batch of verdicts can queue
		// their next jobs.
		runtime.Gosched()
		s.mu.Lock()
		batch := s.waiting[:min(len(s.waiting), maxBatch)]
		s.waiting, s.sending = s.waiting[len(batch):], len(batch) > 0
		s.mu.Unlock()
		// If Send fails, receive reports the error.
		if len(batch) == 0 || s.stream.Send(&operatorv1.RunJobsRequest{Jobs: batch}) != nil {
			return
		}
	}
}

func (s *streamer) receive() {
	for {
		res, err := s.stream.Receive()
		if err != nil {
			s.load.fail(fmt.Errorf("run jobs: %w", err))
			return
		}
		at := time.Now().UnixNano()
		for _, answer := range res.GetSubmitted() {
			if err := refused(answer); err != nil {
				s.load.fail(err)
			}
		}
		for _, end := range res.GetEnded() {
			s.mu.Lock()
			j := s.open[end.GetIndex()]
			delete(s.open, end.GetIndex())
			s.mu.Unlock()
			switch err := unverified(end.GetUpdate()); {
			case j == nil:
				s.load.dups.Add(1)
			case err != nil:
				s.load.fail(err)
			default:
				s.load.verified(j, at)
			}
		}
	}
}
