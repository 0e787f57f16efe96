package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// heap is the server's memory use as reported by the Go runtime.
type heap struct {
	Heap, Stack uint64 // bytes in use
	Live        uint64 // bytes that the latest garbage collection found in use
	Goroutines  int
}

// readHeap returns this process's heap statistics as JSON. The server process calls it when the
// benchmark's main process sends the command "memory".
func readHeap() string {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	runtimemetrics.Read(live)
	own := heap{Heap: m.HeapInuse, Stack: m.StackInuse, Live: live[0].Value.Uint64(), Goroutines: runtime.NumGoroutine()}
	text, _ := json.Marshal(own) // Encoding integers cannot fail.
	return string(text)
}

// collect returns free memory to the operating system. The server process calls it when the
// benchmark's main process sends the command "collect". Each garbage collection halves goroutine
// stacks that are mostly empty, so several are needed to reach the state of a process that has been
// idle for some minutes.
func collect() string {
	for range 4 {
		runtime.GC()
	}
	debug.FreeOSMemory()
	return "ok"
}

// measureIdle connects many idle workers and measures the server's cost per connection. The workers
// are spread over several processes because of the per-process limit on file descriptors.
func measureIdle(ctx context.Context, cfg config) (f metrics, err error) {
	cfg.n -= cfg.n % cfg.procs
	d, err := deploy(ctx, cfg, roster{processes: cfg.procs, each: cfg.n / cfg.procs})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	base, bare, err := d.serverMemory(ctx, true)
	if err != nil {
		return nil, err
	}
	cpu := d.meter.usage()[serverGroup].cpu
	begun := time.Now()
	if err := d.startIdle(ctx); err != nil {
		return nil, err
	}
	if err := d.awaitWorkers(ctx, cfg.n); err != nil {
		return nil, err
	}
	connecting := time.Since(begun).Seconds()
	spent := d.meter.usage()[serverGroup].cpu - cpu
	if err := ctxtime.Sleep(ctx, cfg.warm); err != nil {
		return nil, err
	}
	cpu, begun = d.meter.usage()[serverGroup].cpu, time.Now()
	if err := ctxtime.Sleep(ctx, cfg.dur); err != nil {
		return nil, err
	}
	idle := (d.meter.usage()[serverGroup].cpu - cpu) / time.Since(begun).Seconds()
	steady, _, err := d.serverMemory(ctx, false)
	if err != nil {
		return nil, err
	}
	clean, own, err := d.serverMemory(ctx, true)
	if err != nil {
		return nil, err
	}
	if err := d.profile(ctx, "inventory"); err != nil {
		return nil, err
	}
	st, err := d.client.system.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	if err != nil {
		return nil, fmt.Errorf("get status: %w", err)
	}
	n := float64(cfg.n)
	return metrics{
		"peer": "shardy", "variant": cfg.label(), "mode": cfg.mode, "n": cfg.n, "procs": cfg.procs,
		"connect_s": round(connecting, 2), "connects_per_s": round(n/connecting, 1),
		"server_cpu_us_per_connect": round(spent*1e6/n, 1), "server_cpu_cores_idle": round(idle, 4),
		"rss_base_mib": round(base/1048576, 1), "rss_mib_steady": round(steady/1048576, 1), "rss_mib_after_gc": round(clean/1048576, 1),
		"rss_bytes_per_conn_steady": round((steady-base)/n, 0), "rss_bytes_per_conn_after_gc": round((clean-base)/n, 0),
		"heap_inuse_per_conn": round((float64(own.Heap)-float64(bare.Heap))/n, 0), "stack_inuse_per_conn": round((float64(own.Stack)-float64(bare.Stack))/n, 0),
		"entities":            counterValue(st, "entities"),
		"goroutines_per_conn": round(float64(own.Goroutines-bare.Goroutines)/n, 2),
	}, nil
}

// counterValue returns the named counter of the server's status, or 0 if it is missing.
func counterValue(st *operatorv1.GetStatusResponse, name string) uint64 {
	for _, c := range st.GetCounters() {
		if c.GetName() == name {
			return c.GetValue()
		}
	}
	return 0
}

// startIdle starts the processes of the idle workers and waits until they are connected.
func (d *deployment) startIdle(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	for i := range d.cfg.procs {
		w, err := spawn(roleIdle+strconv.Itoa(i), filepath.Join(d.dir, "idle"+strconv.Itoa(i)+".log"), "-role", roleIdle,
			"-id", strconv.Itoa(i), "-addr", d.addr, "-dir", d.dir, "-count", strconv.Itoa(d.cfg.n/d.cfg.procs), "-run", d.run)
		if err != nil {
			return err
		}
		d.workers = append(d.workers, w)
		d.meter.groups[workerGroup] = append(d.meter.groups[workerGroup], w.pid())
		all.Go(func() error {
			_, err := w.await(ctx)
			return err
		})
	}
	return all.Wait()
}

// serverMemory returns the server process's resident size in bytes and its runtime statistics. If
// clean is set, the server collects garbage first.
func (d *deployment) serverMemory(ctx context.Context, clean bool) (rss float64, own heap, err error) {
	if clean {
		if err := d.server.command(ctx, "collect"); err != nil {
			return 0, own, err
		}
	}
	text, err := d.server.ask(ctx, "memory")
	if err != nil {
		return 0, own, err
	}
	if err := json.Unmarshal([]byte(text), &own); err != nil {
		return 0, own, fmt.Errorf("%w %q: %w", errAnswer, text, err)
	}
	return procField(d.server.pid(), "status", "VmRSS:") * 1024, own, nil
}

// idle runs a child process whose workers connect and never receive a task.
func idle(ctx context.Context, cfg config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	const connecting = 64
	slots := make(chan struct{}, connecting)
	var alive, connected sync.WaitGroup
	connected.Add(cfg.count)
	for i := range cfg.count {
		slots <- struct{}{}
		var once sync.Once
		a, err := newAgent(cfg, i, nil, agentSize{runners: 1, prefetch: 1}, func() {
			once.Do(func() { <-slots; connected.Done() })
		})
		if err != nil {
			return err
		}
		alive.Go(func() { _ = a.Run(ctx) })
	}
	connected.Wait()
	serveAs("", func(string) string { return "ok" })
	cancel()
	alive.Wait()
	return nil
}
