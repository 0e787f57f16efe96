package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/gateway/operator"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// These are the secrets of the tokens of modes startup and history, and of -tokens. The servers listen only on the
// loopback interface.
const (
	adminSecret  = "shardy-bench-admin-0123456789abcdef0123456789"
	clientSecret = "shardy-bench-client-0123456789abcdef0123456789"
	benchTenant  = "bench"
)

const (
	// restarts is the number of measurements of each kind, unless -past is small.
	restarts = 5
	// jobsPerRestart is the number of jobs that run just before each stop, unless -past is smaller.
	jobsPerRestart = 2000
)

func benchTokens() []operator.Token {
	return []operator.Token{
		{Name: "admin", SHA256: operator.HashToken(adminSecret), Role: operator.Admin},
		{Name: "client", SHA256: operator.HashToken(clientSecret), Role: operator.Client, Tenants: []string{benchTenant}},
	}
}

// A bearer adds a token to each request.
type bearer struct {
	next   http.RoundTripper
	secret string
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.secret)
	return b.next.RoundTrip(r)
}

func (c *client) withToken(secret string) *client {
	c.web.Transport = bearer{next: c.web.Transport, secret: secret}
	return c
}

// measureStartup measures what a server that has verified -past jobs needs from its start until it has accepted a
// job. The job comes from a client's token, and its tenant has all quotas and a retention period.
func measureStartup(ctx context.Context, cfg config) (f metrics, err error) {
	empty := cfg
	empty.past = 0
	d, err := deploy(ctx, empty, roster{processes: workerProcesses, each: cfg.agents, owned: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	d.client.spec.Tenant = benchTenant
	if err := d.limitTenant(ctx, 30*24*time.Hour); err != nil {
		return nil, err
	}
	// This input has no claim, so only the index of content shows that the client may name it later.
	input := make([]byte, payloadSize)
	if err := d.client.submitOne(ctx, d.client.newJob(input)); err != nil {
		return nil, err
	}
	if err := d.prefill(ctx, cfg.past); err != nil {
		return nil, err
	}
	sum := sha256.Sum256(input)
	spec := proto.CloneOf(d.client.spec)
	spec.Input = &eventv1.BlobRef{Sha256: sum[:], Size: payloadSize}
	samples := map[string][]float64{}
	for range min(restarts, 1+cfg.past/jobsPerRestart) {
		for _, how := range []string{"killed", "stopped"} {
			if err := d.sampleRestart(ctx, how, min(cfg.past, jobsPerRestart), spec, samples); err != nil {
				return nil, err
			}
		}
	}
	f = metrics{"peer": "shardy", "variant": cfg.label(), "mode": cfg.mode, "disk_mib": d.meter.disk() >> 20}
	for name, values := range samples {
		f[name] = round(median(values), 3)
		f["max_"+name] = round(slices.Max(values), 3)
	}
	return f, nil
}

func (d *deployment) limitTenant(ctx context.Context, retention time.Duration) error {
	const ample = uint64(1) << 50
	tenants := operatorv1connect.NewTenantServiceClient(d.client.web, "http://"+d.addr)
	_, err := tenants.ChangeTenant(ctx, &operatorv1.ChangeTenantRequest{
		Name:   benchTenant,
		Reason: "benchmark",
		Set: &eventv1.TenantSettings{
			MaxStoredBytes: new(ample),
			MaxOpenJobs:    new(ample),
			MaxFuelPerDay:  new(ample),
			RetentionMs:    new(uint64(retention.Milliseconds())),
		},
	})
	return err
}

// sampleRestart runs some jobs, restarts the server, submits spec, and adds the cost of the last two steps to samples.
func (d *deployment) sampleRestart(
	ctx context.Context, how string, jobs int, spec *eventv1.JobSpec, samples map[string][]float64,
) error {
	if err := d.prefill(ctx, jobs); err != nil {
		return err
	}
	if how == "killed" {
		d.server.kill()
	} else {
		d.server.stop()
	}
	begun := time.Now()
	if err := d.startServer(ctx); err != nil {
		return err
	}
	if err := newClient(d.addr).withToken(clientSecret).submitOne(ctx, &operatorv1.NewJob{Spec: spec}); err != nil {
		return fmt.Errorf("first submission: %w", err)
	}
	add := func(name string, value float64) { samples[how+name] = append(samples[how+name], value) }
	add("_s", time.Since(begun).Seconds())
	add("_cpu_s", d.meter.usage()[serverGroup].cpu)
	add("_rss_mib", procField(d.server.pid(), "status", "VmHWM:")/1024)
	d.client = reconnected(d.client, d.addr).withToken(adminSecret)
	return nil
}

func (c *client) submitOne(ctx context.Context, j *operatorv1.NewJob) error {
	res, err := c.jobs.SubmitJobs(ctx, &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{j}})
	if err != nil {
		return err
	}
	return refused(res.Jobs[0])
}
