package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// contentConfig holds the flags of mode content, which also uses -workers and -limit.
type contentConfig struct {
	megabytes int
	uplink    float64
	origin    string
	mirror    string
}

func (c *contentConfig) flags(f *flag.FlagSet) {
	f.IntVar(&c.megabytes, "shared-mb", 100, "size of the shared data in MB, at most 250 (mode content)")
	f.Float64Var(&c.uplink, "uplink", 0, "bandwidth of the server's link in Mbit/s; 0 means no limit (mode content)")
	f.StringVar(&c.origin, "origin", "127.0.0.1:0", "host:port at which the workers and the mirror reach the server (mode content)")
	f.StringVar(&c.mirror, "mirror", "", "URL of a running mirror that forwards to -origin (mode content)")
}

// measureContent runs a pipeline with random shared data until every worker has downloaded that data.
func measureContent(ctx context.Context, cfg config) (_ metrics, err error) {
	d, err := deploy(ctx, cfg, roster{processes: 1, each: cfg.fleet.workers})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(ctx, cfg.fleet.limit)
	defer cancel()
	link, err := openUplink(ctx, cfg.content, d.addr)
	if err != nil {
		return nil, err
	}
	ready := make(chan time.Time, cfg.fleet.workers)
	for i := range cfg.fleet.workers {
		a, err := agent.New(agent.Config{
			Server: "http://" + link.Addr().String(), Key: keyOf(d.run, 0, i), Profile: claim(), Runner: &downloader{ctx: ctx, ready: ready},
			Runners: 1, CacheBytes: 1 << 20, DrainTimeout: time.Millisecond, PrivateMirrors: true, Log: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return nil, err
		}
		running.Go(func() { _ = a.Run(ctx) })
	}
	if err := d.awaitWorkers(ctx, cfg.fleet.workers); err != nil {
		return nil, err
	}
	if err := d.submitSharedData(ctx); err != nil {
		return nil, err
	}
	begun := time.Now()
	var seconds []float64
	for range cfg.fleet.workers {
		select {
		case at := <-ready:
			seconds = append(seconds, round(at.Sub(begun).Seconds(), 1))
		case <-ctx.Done():
			return nil, fmt.Errorf("%d of %d workers have the data: %w", len(seconds), cfg.fleet.workers, context.Cause(ctx))
		}
	}
	timeouts, err := d.countEvents(ctx, "ExecutionTimedOut")
	return metrics{
		"mode": cfg.mode, "workers": cfg.fleet.workers, "server_sent_mb": round(float64(link.sent.Load())/1e6, 1), "timeouts": timeouts,
		"first_ready_s": slices.Min(seconds), "median_ready_s": round(median(seconds), 1), "last_ready_s": slices.Max(seconds),
	}, err
}

// submitSharedData submits a pipeline that outlasts the downloads.
func (d *deployment) submitSharedData(ctx context.Context) error {
	module := strings.Replace(head, "\x05\x04\x01\x01\x01\x01", "\x05\x06\x01\x01\x80\x20\x80\x20", 1) // memory of 256 MiB
	admitted, err := d.client.modules.AdmitModule(ctx, &operatorv1.AdmitModuleRequest{Module: []byte(module), Canary: make([]byte, headSize)})
	if err != nil {
		return fmt.Errorf("validate module: %w", err)
	}
	template := &eventv1.JobSpec{Module: admitted.GetModule().GetName(), FuelLimit: headFuel}
	data := make([]byte, d.cfg.content.megabytes*1e6)
	rand.Read(data)
	for part := range slices.Chunk(data, 16<<20) {
		res, err := d.client.modules.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: part})
		if err != nil {
			return fmt.Errorf("upload shared data: %w", err)
		}
		template.Shared = append(template.Shared, res.GetRef())
	}
	req := &operatorv1.SubmitPipelineRequest{Spec: &eventv1.PipelineSpec{Name: "content", Stages: []*eventv1.StageSpec{{Template: template}}}}
	for i := range 4096 {
		req.Inputs = append(req.Inputs, &operatorv1.ChunkInput{Data: []byte(strconv.Itoa(i))})
	}
	_, err = operatorv1connect.NewPipelineServiceClient(d.client.web, "http://"+d.addr).SubmitPipeline(ctx, req)
	return err
}

func (d *deployment) countEvents(ctx context.Context, name string) (n int, err error) {
	stream, err := operatorv1connect.NewEventServiceClient(d.client.web, "http://"+d.addr).ReadEvents(ctx, &operatorv1.ReadEventsRequest{Types: []string{name}})
	if err != nil {
		return 0, err
	}
	for stream.Receive() {
		n += len(stream.Msg().GetEvents())
	}
	return n, errors.Join(stream.Err(), stream.Close())
}

// downloader is a runner that fetches the shared data once, and then takes 5 s for each task. It has no
// cache for the parts, so its download continues when a task is cancelled.
type downloader struct {
	native
	ctx    context.Context
	ready  chan<- time.Time
	output []byte // nil until the download is complete
}

func (r *downloader) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Shared == nil {
		return agent.Result{}, errChallenge
	}
	if r.output == nil {
		var start []byte
		for part, err := range t.Shared.Load(r.ctx) {
			if err != nil {
				return agent.Result{}, err
			}
			start = append(start, part[:headSize-len(start)]...)
		}
		r.output = start
		r.ready <- time.Now()
	}
	t.Input = r.output
	return native{hold: 5 * time.Second}.Run(ctx, t)
}

// An uplink relays connections to the server. It counts the bytes that the server sends, and shares its
// bandwidth equally among the connections.
type uplink struct {
	net.Listener
	limiter *rate.Limiter
	sent    atomic.Int64
}

const uplinkBuffer = 32 << 10

// openUplink returns an uplink that lasts until ctx ends.
func openUplink(ctx context.Context, cfg contentConfig, server string) (*uplink, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", cfg.origin)
	if err != nil {
		return nil, fmt.Errorf("-origin: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	l := &uplink{Listener: listener, limiter: rate.NewLimiter(cmp.Or(rate.Limit(cfg.uplink*1e6/8), rate.Inf), 8*uplinkBuffer)}
	go func() {
		for {
			peer, err := l.Accept()
			if err != nil {
				return
			}
			go l.relay(ctx, peer, server)
		}
	}()
	return l, nil
}

func (l *uplink) relay(ctx context.Context, peer net.Conn, server string) {
	defer peer.Close()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", server)
	if err != nil {
		return
	}
	_ = conn.(*net.TCPConn).SetReadBuffer(4 * uplinkBuffer) // A real link does not buffer megabytes for each connection.
	go func() {
		defer conn.Close()
		_, _ = io.Copy(conn, peer)
	}()
	buf := make([]byte, uplinkBuffer)
	for {
		n, err := conn.Read(buf)
		if err != nil || l.limiter.WaitN(ctx, n) != nil {
			return
		}
		l.sent.Add(int64(n))
		if _, err := peer.Write(buf[:n]); err != nil {
			return
		}
	}
}
