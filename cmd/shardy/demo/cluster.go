package demo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// MaxProcesses is the largest number of cluster members in a demo.
const MaxProcesses = 7

// ClusterSummary reports the failovers in a demo with several members.
type ClusterSummary struct {
	Processes int `json:"processes"`
	Takeovers int `json:"takeovers"` // shards taken over from an unresponsive member
	// TakeoverMs is the longest time from killing or suspending a member until the member that the
	// demo's client uses had opened all shards that it took over.
	TakeoverMs int `json:"takeover_ms"`
	Refused    int `json:"late_writes_refused"` // appends refused because another member had taken the shard
}

// member is one orchestrator process of the cluster.
type member struct {
	name    string
	proc    *process.Process
	address string
	cluster operatorv1connect.ClusterServiceClient
}

// freezeDuration is how long one member is suspended.
const freezeDuration = 5 * time.Second

// startMembers starts the cluster's members, which share the log at d.logURL. The demo's client
// talks to the first one.
func (d *session) startMembers(ctx context.Context) error {
	secrets, err := identity.NewCluster("")
	if err != nil {
		return err
	}
	file := filepath.Join(d.dir, "cluster.json")
	if err := secrets.Write(file); err != nil {
		return err
	}
	group, starting := errgroup.WithContext(ctx)
	d.members = make([]*member, d.cfg.Processes)
	for i := range d.members {
		m := &member{name: fmt.Sprintf("process-%d", i+1)}
		d.members[i] = m
		group.Go(func() (err error) {
			m.proc, m.address, err = d.startProcess(starting, m.name, "--node", m.name, "--data-dir", filepath.Join(d.dir, m.name),
				"--log", d.logURL, "--blob-url", filepath.Join(d.dir, "blobs"), "--cluster", file)
			m.cluster = operatorv1connect.NewClusterServiceClient(http.DefaultClient, m.address)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	d.server, d.client = d.members[0].proc, newClient(d.members[0].address)
	if err := d.awaitMembers(ctx); err != nil {
		return err
	}
	d.console.printf("started a cluster of %d processes that share a log server; inspect it with: shardy cluster status --address %s", len(d.members), d.client.address)
	return nil
}

// awaitMembers waits until every process has joined the cluster.
func (d *session) awaitMembers(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, errors.New("timed out waiting for all processes to join the cluster"))
	defer cancel()
	for {
		now, err := d.members[0].cluster.GetCluster(ctx, &operatorv1.GetClusterRequest{})
		if err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
		if len(now.Members) == len(d.members) {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// killMember kills the last member while it has jobs, timers and worker connections, and waits for
// the takeover.
func (d *session) killMember(ctx context.Context) error {
	m := d.members[len(d.members)-1]
	at := time.Now()
	m.proc.Kill()
	d.console.printf("killed %s (pid %d), which owned every %s job", m.name, m.proc.Pid(), ordinal(len(d.members)))
	return d.awaitTakeover(ctx, m, at)
}

// freezeMember suspends the second member for freezeDuration. When it resumes, it still assumes
// that it owns its shards; freezeMember waits until it has noticed the takeover.
func (d *session) freezeMember(ctx context.Context) error {
	m := d.members[1]
	at := time.Now()
	m.proc.Signal(process.Suspend)
	defer m.proc.Signal(process.Resume)
	d.console.printf("suspended %s (pid %d) for %s", m.name, m.proc.Pid(), freezeDuration)
	if err := d.awaitTakeover(ctx, m, at); err != nil {
		return err
	}
	select {
	case <-time.After(time.Until(at.Add(freezeDuration))):
	case <-ctx.Done():
		return ctx.Err()
	}
	m.proc.Signal(process.Resume)
	for {
		now, err := m.cluster.GetCluster(ctx, &operatorv1.GetClusterRequest{})
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		if !now.Member {
			d.console.printf("%s resumed and detected that other processes have taken over its shards", m.name)
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func ordinal(n int) string {
	return [...]string{"", "", "second", "third", "fourth", "fifth", "sixth", "seventh"}[n]
}

// awaitTakeover waits until the first member has opened the shards that it took over from lost, and
// records the time since at.
func (d *session) awaitTakeover(ctx context.Context, lost *member, at time.Time) error {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, fmt.Errorf("timed out waiting for another process to take over from %s", lost.name))
	defer cancel()
	for {
		now, err := d.members[0].cluster.GetCluster(ctx, &operatorv1.GetClusterRequest{})
		if err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
		opened, waiting := time.Time{}, 0
		for _, m := range now.Moves {
			if m.Reason != operatorv1.MoveReason_MOVE_REASON_LOST || m.From != lost.name || m.To != now.Node || m.AtUs < at.UnixMicro() {
				continue
			}
			if m.WaitedUs == 0 {
				waiting++
			}
			if t := time.UnixMicro(m.AtUs + m.WaitedUs); t.After(opened) {
				opened = t
			}
		}
		if waiting == 0 && !opened.IsZero() {
			took := opened.Sub(at)
			d.sum.TakeoverMs = max(d.sum.TakeoverMs, int(took.Milliseconds()))
			d.console.printf("the other processes took over its shards after %.1f s", took.Seconds())
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// collectClusterStats adds the counters of the surviving members to the summary.
func (d *session) collectClusterStats(ctx context.Context) error {
	for i, m := range d.members[:len(d.members)-1] {
		now, err := m.cluster.GetCluster(ctx, &operatorv1.GetClusterRequest{})
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		if i == 0 {
			d.sum.Takeovers = int(now.Counters.Takeovers)
		}
		d.sum.Refused += int(now.Counters.LateWritesRefused)
	}
	return nil
}

// stopMembers stops the surviving members except the first.
func (d *session) stopMembers(ctx context.Context) error {
	if len(d.members) == 0 {
		return nil
	}
	var group errgroup.Group
	for _, m := range d.members[1:max(len(d.members)-1, 1)] {
		group.Go(func() error { return m.proc.Stop(ctx) })
	}
	return group.Wait()
}
