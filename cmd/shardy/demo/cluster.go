package demo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// MaxProcesses bounds the orchestrator's processes.
const MaxProcesses = 7

// ClusterSummary tells what several processes of one orchestrator went through.
type ClusterSummary struct {
	Processes  int `json:"processes"`
	Takeovers  int `json:"takeovers"`           // shards that were taken from a process that did not answer
	TakeoverMs int `json:"takeover_ms"`         // from the fault until the last of them was open again at the process that is asked
	Refused    int `json:"late_writes_refused"` // what a process wrote for shards that others had taken
}

// member is one process of the orchestrator.
type member struct {
	name    string
	proc    *process.Process
	address string
	cluster operatorv1connect.ClusterServiceClient
}

// freeze is how long one process stands still.
const freezeDuration = 5 * time.Second

// startMembers runs the orchestrator as the processes of a cluster that share the log of these flags. The first one is the
// one that clients of the demo talk to.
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
	d.console.printf("%d processes share the work, and the log of a server of its own: shardy cluster status --address %s", len(d.members), d.client.address)
	return nil
}

// whole waits until every process is a member.
func (d *session) awaitMembers(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, errors.New("the processes did not find each other in time"))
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

// killMember ends the last process at once, with its jobs, deadlines and workers' connections in its hands.
func (d *session) killMember(ctx context.Context) error {
	m := d.members[len(d.members)-1]
	at := time.Now()
	m.proc.Kill()
	d.console.printf("killed %s (pid %d), the orchestrator of every %s job", m.name, m.proc.Pid(), ordinal(len(d.members)))
	return d.awaitTakeover(ctx, m, at)
}

// freezeMember stops the second process for a while. It wakes up and believes that it still has its work.
func (d *session) freezeMember(ctx context.Context) error {
	m := d.members[1]
	at := time.Now()
	m.proc.Signal(syscall.SIGSTOP)
	defer m.proc.Signal(syscall.SIGCONT)
	d.console.printf("froze %s (pid %d) for %s", m.name, m.proc.Pid(), freezeDuration)
	if err := d.awaitTakeover(ctx, m, at); err != nil {
		return err
	}
	select {
	case <-time.After(time.Until(at.Add(freezeDuration))):
	case <-ctx.Done():
		return ctx.Err()
	}
	m.proc.Signal(syscall.SIGCONT)
	for {
		now, err := m.cluster.GetCluster(ctx, &operatorv1.GetClusterRequest{})
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		if !now.Member {
			d.console.printf("%s woke up and learned that its work is others' now", m.name)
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

// taken waits until the first process has opened what it got of a process that stopped answering, and notes how long that
// took.
func (d *session) awaitTakeover(ctx context.Context, lost *member, at time.Time) error {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, fmt.Errorf("nobody took over from %s", lost.name))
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
			d.console.printf("%.1f s later the others have its shards", took.Seconds())
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// tellCluster counts what the processes that are left saw.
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

// stopMembers ends all processes but the first.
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
