// Package traces converts the log to OpenTelemetry traces. It emits a span for each pipeline and
// each job, and a child span for each attempt, with the timestamps of the records.
//
// Spans are built from recorded facts, so tracing adds no work to the execution of a job. IDs are
// derived from the job and pipeline IDs, so a trace that is sent twice is the same trace. Memory is
// bounded: spans that a busy collector does not accept in time are dropped, and work beyond
// Config.MaxJobs is not traced but is counted by [Traces.Missed].
//
// Work that was submitted before the start position has no trace. Tracing is off unless an endpoint
// is configured.
package traces

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
)

// Name is the name of the projection.
const Name = "traces"

// ErrConfig is returned for an invalid Config.
var ErrConfig = errors.New("invalid tracing configuration")

// Config configures tracing.
type Config struct {
	// Endpoint is the base URL of an OTLP/HTTP collector, for example http://127.0.0.1:4318. Traces
	// are sent to the path v1/traces below it.
	Endpoint string
	// Ratio is the fraction of traces to sample, up to 1. The jobs of a pipeline are sampled
	// together. The default is 1.
	Ratio float64
	// Node and Version identify the process in every trace.
	Node, Version string
	// Logger receives warnings about failed exports. The default is slog.Default().
	Logger *slog.Logger
	// MaxJobs limits the open jobs that are traced, and separately the open pipelines. Each job
	// takes about 500 bytes. The default is 100,000.
	MaxJobs int
}

func (c Config) withDefaults() Config {
	if c.Ratio == 0 {
		c.Ratio = 1
	}
	if c.MaxJobs == 0 {
		c.MaxJobs = 100_000
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c
}

// Validate returns an error for the first invalid field.
func (c Config) Validate() error {
	c = c.withDefaults()
	switch {
	case !isHTTPURL(c.Endpoint):
		return fmt.Errorf("%w: endpoint %q must be the http or https URL of a collector", ErrConfig, c.Endpoint)
	case !(c.Ratio > 0 && c.Ratio <= 1):
		return fmt.Errorf("%w: ratio %g must be greater than 0 and at most 1", ErrConfig, c.Ratio)
	case c.MaxJobs < 1 || c.MaxJobs > 10_000_000:
		return fmt.Errorf("%w: the limit of %d traced jobs must be between 1 and 10,000,000", ErrConfig, c.MaxJobs)
	}
	return nil
}

func isHTTPURL(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
}

// Traces is the projection that builds and exports the spans.
type Traces struct {
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
	max      int
	missed   atomic.Uint64

	mu        sync.Mutex // guards the fields below
	at        events.Position
	jobs      map[string]*job     // open jobs, by ID
	pipelines map[string]pipeline // open pipelines, by ID
}

var _ projections.Projection = (*Traces)(nil)

// Open returns a projection that traces the events after start. The collector need not be reachable
// yet.
func Open(ctx context.Context, cfg Config, start events.Position) (*Traces, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	endpoint, err := url.JoinPath(cfg.Endpoint, "v1", "traces")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	exporter, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(endpoint), otlptracehttp.WithTimeout(10*time.Second))
	if err != nil {
		return nil, fmt.Errorf("traces: %w", err)
	}
	logger := cfg.withDefaults().Logger
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { logger.Warn("cannot export traces", "error", err) }))
	return open(cfg, start, exporter), nil
}

func open(cfg Config, start events.Position, exporter sdktrace.SpanExporter) *Traces {
	cfg = cfg.withDefaults()
	t := &Traces{max: cfg.MaxJobs, at: start, jobs: make(map[string]*job), pipelines: make(map[string]pipeline)}
	t.provider = sdktrace.NewTracerProvider(
		sdktrace.WithBatcher(exporter, sdktrace.WithMaxQueueSize(16_384), sdktrace.WithMaxExportBatchSize(2048)),
		sdktrace.WithSampler(sdktrace.TraceIDRatioBased(cfg.Ratio)), // samples by trace ID, so traces are complete
		sdktrace.WithIDGenerator(contextIDGenerator{}),
		sdktrace.WithResource(resource.NewSchemaless(
			semconv.ServiceName("shardy-orchestrator"), semconv.ServiceInstanceID(cfg.Node), semconv.ServiceVersion(cfg.Version),
		)),
	)
	t.tracer = t.provider.Tracer("github.com/shardy-network/orchestrator/projections/traces")
	return t
}

// Close exports the remaining spans, until ctx is done.
func (t *Traces) Close(ctx context.Context) error {
	if err := t.provider.Shutdown(ctx); err != nil {
		return fmt.Errorf("traces: %w", err)
	}
	return nil
}

// Missed returns the number of jobs and pipelines that were not traced because MaxJobs was reached.
func (t *Traces) Missed() uint64 { return t.missed.Load() }

// Name returns "traces".
func (t *Traces) Name() string { return Name }

// Filter matches the facts of jobs, assignments and pipelines.
func (t *Traces) Filter() events.Filter {
	return events.Filter{Streams: []string{"job-", "assignment-", "pipeline-"}}
}

// Position returns the log position up to which events have been applied.
func (t *Traces) Position() events.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.at
}

// Apply applies a batch. It fails if a record of a known type cannot be decoded, because that means
// that the log is corrupt.
func (t *Traces) Apply(_ context.Context, batch []events.Record, upTo events.Position) error {
	facts, err := projections.Facts(batch)
	if err != nil {
		return fmt.Errorf("traces: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range batch {
		if facts[i] != nil {
			t.applyFact(&batch[i], facts[i])
		}
	}
	t.at = upTo
	return nil
}

// Reset drops the open jobs and pipelines but keeps the position. A rebuild would only send the
// same spans again.
func (t *Traces) Reset(context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.jobs)
	clear(t.pipelines)
	return nil
}

// SkipTo implements projections.Skipper. It drops the open jobs and pipelines, whose ends may have been skipped.
func (t *Traces) SkipTo(horizon events.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.jobs)
	clear(t.pipelines)
	t.at = horizon
}
