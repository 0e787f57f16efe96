package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// maxBatch is the maximum number of jobs in one SubmitJobs call.
const maxBatch = 256

// maxCalls is the maximum number of concurrent SubmitJobs calls.
const maxCalls = 4

var (
	errRefused     = errors.New("job refused")
	errNotVerified = errors.New("job was not verified")
)

func refused(answer *operatorv1.SubmittedJob) error {
	if answer.GetCode() == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s (code %d)", errRefused, answer.GetDetail(), answer.GetCode())
}

func unverified(end *operatorv1.JobUpdate) error {
	if end.GetState() == operatorv1.JobState_JOB_STATE_VERIFIED {
		return nil
	}
	return fmt.Errorf("%w: %s: %s %s", errNotVerified, end.GetId(), end.GetState(), end.GetDeadLetter().GetDetail())
}

// client submits jobs through the operator API and receives their verdicts. Jobs that queue up
// while maxCalls calls are in flight are batched into the next call. A job is never delayed to fill
// a batch.
type client struct {
	web        *http.Client
	jobs       operatorv1connect.JobServiceClient
	streams    operatorv1connect.JobStreamServiceClient
	others     []*client // other nodes, which receive submissions round-robin
	modules    operatorv1connect.ModuleServiceClient
	system     operatorv1connect.SystemServiceClient
	events     operatorv1connect.EventServiceClient
	ledger     operatorv1connect.LedgerServiceClient
	spec       *eventv1.JobSpec // spec of every job, apart from its input
	requestIDs bool

	verified func(j *job, at int64)
	failed   func(err error)

	mu        sync.Mutex // guards the fields below
	waiting   []submission
	calls     int
	nextIndex int
	known     map[string]*job    // accepted jobs without a verdict, by job id
	early     map[string]verdict // verdicts that arrived before the submission's response
}

// submission is a job that waits to be sent. answer receives nil once the server has accepted it,
// and otherwise the error.
type submission struct {
	j       *job
	payload []byte
	answer  chan error
}

// verdict is a job's outcome: its arrival time in Unix nanoseconds, and an error unless the job was
// verified.
type verdict struct {
	at  int64
	err error
}

// newClient returns a client that uses unencrypted HTTP/2.
func newClient(address string) *client {
	transport := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}
	transport.Protocols.SetUnencryptedHTTP2(true)
	web, base := &http.Client{Transport: transport}, "http://"+address
	return &client{
		web:     web,
		jobs:    operatorv1connect.NewJobServiceClient(web, base, noCompression),
		streams: operatorv1connect.NewJobStreamServiceClient(web, base, noCompression),
		modules: operatorv1connect.NewModuleServiceClient(web, base, noCompression),
		system:  operatorv1connect.NewSystemServiceClient(web, base, noCompression),
		events:  operatorv1connect.NewEventServiceClient(web, base, noCompression),
		ledger:  operatorv1connect.NewLedgerServiceClient(web, base, noCompression),
		known:   make(map[string]*job),
		early:   make(map[string]verdict),
	}
}

// admit submits the benchmark's module for validation and sets the spec of all jobs.
func (c *client) admit(ctx context.Context) error {
	res, err := c.modules.AdmitModule(ctx, &operatorv1.AdmitModuleRequest{Module: []byte(head), Canary: make([]byte, payloadSize)})
	if err != nil {
		return fmt.Errorf("validate module: %w", err)
	}
	c.spec = &eventv1.JobSpec{
		Module: res.GetModule().GetName(), FuelLimit: 10 * headFuel, Kind: eventv1.JobKind_JOB_KIND_STANDARD,
	}
	return nil
}

// watch receives verdicts in the background until ctx is done. It returns once the watch is
// established.
func (c *client) watch(ctx context.Context) error {
	stream, err := c.jobs.WatchJobs(ctx, &operatorv1.WatchJobsRequest{})
	if err != nil {
		return fmt.Errorf("watch jobs: %w", err)
	}
	if !stream.Receive() {
		return fmt.Errorf("watch jobs: %w", errors.Join(stream.Err(), stream.Close()))
	}
	c.handleUpdates(stream.Msg())
	go func() {
		for stream.Receive() {
			c.handleUpdates(stream.Msg())
		}
		if err := stream.Err(); err != nil && ctx.Err() == nil {
			c.failed(fmt.Errorf("watch jobs: %w", err))
		}
		_ = stream.Close()
	}()
	return nil
}

func (c *client) handleUpdates(m *operatorv1.WatchJobsResponse) {
	at := time.Now().UnixNano()
	for _, u := range m.GetUpdates() {
		if u.GetState() == operatorv1.JobState_JOB_STATE_OPEN {
			continue
		}
		err := unverified(u)
		c.mu.Lock()
		j := c.known[u.GetId()]
		if j == nil {
			c.early[u.GetId()] = verdict{at, err}
		}
		delete(c.known, u.GetId())
		c.mu.Unlock()
		if j != nil {
			c.report(j, verdict{at, err})
		}
	}
}

func (c *client) report(j *job, v verdict) {
	if v.err != nil {
		c.failed(v.err)
		return
	}
	c.verified(j, v.at)
}

// submit queues a job and waits until the server has accepted it.
func (c *client) submit(ctx context.Context, j *job, payload []byte) error {
	s := submission{j: j, payload: payload, answer: make(chan error, 1)}
	c.mu.Lock()
	c.waiting = append(c.waiting, s)
	start := c.calls < maxCalls
	if start {
		c.calls++
	}
	c.mu.Unlock()
	if start {
		go c.send(ctx)
	}
	select {
	case err := <-s.answer:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// send submits batches until the queue is empty.
func (c *client) send(ctx context.Context) {
	for {
		c.mu.Lock()
		n := min(len(c.waiting), maxBatch)
		batch := c.waiting[:n:n]
		c.waiting = c.waiting[n:]
		if n == 0 {
			c.waiting = nil
			c.calls--
		}
		c.mu.Unlock()
		if n == 0 {
			return
		}
		c.call(ctx, batch)
	}
}

func (c *client) call(ctx context.Context, batch []submission) {
	req := &operatorv1.SubmitJobsRequest{Jobs: make([]*operatorv1.NewJob, len(batch))}
	for i, s := range batch {
		req.Jobs[i] = c.newJob(s.payload)
	}
	res, err := c.nextNode().SubmitJobs(ctx, req)
	if err == nil && len(res.GetJobs()) != len(batch) {
		err = fmt.Errorf("%w: %d responses for %d jobs", errRefused, len(res.GetJobs()), len(batch))
	}
	for i, s := range batch {
		if err != nil {
			s.answer <- err
			continue
		}
		answer := res.GetJobs()[i]
		if err := refused(answer); err != nil {
			s.answer <- err
			continue
		}
		c.accepted(answer.GetId(), s.j)
		s.answer <- nil
	}
}

// nextNode returns the node that receives the next call.
func (c *client) nextNode() operatorv1connect.JobServiceClient {
	if len(c.others) == 0 {
		return c.jobs
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nextIndex = (c.nextIndex + 1) % (len(c.others) + 1)
	if c.nextIndex == 0 {
		return c.jobs
	}
	return c.others[c.nextIndex-1].jobs
}

// accepted associates a job with its id, and reports its verdict if that has already arrived.
func (c *client) accepted(id string, j *job) {
	c.mu.Lock()
	v, decided := c.early[id]
	if decided {
		delete(c.early, id)
	} else {
		c.known[id] = j
	}
	c.mu.Unlock()
	if decided {
		c.report(j, v)
	}
}

// noCompression asks the server for uncompressed responses, so that the results are comparable with
// benchmarks of other systems that use no compression.
var noCompression = connect.WithAcceptCompression("gzip", nil, nil)

func (c *client) newJob(payload []byte) *operatorv1.NewJob {
	spec := c.spec
	if c.requestIDs {
		spec = proto.CloneOf(spec)
		spec.RequestId = rand.Text()
	}
	return &operatorv1.NewJob{Spec: spec, Payload: payload}
}
