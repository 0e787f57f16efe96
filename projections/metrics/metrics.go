// Package metrics derives Prometheus metrics from the facts in the log: submissions, assignments,
// results, rejections, verdicts and their durations.
//
// Each fact after the start position is counted once. Label values come from fixed sets (kinds,
// reasons, tiers) and never contain an ID or free text; only shardy_tenant_* name tenants. A scrape waits only for the
// statistics of its own process.
//
// Counters start at zero with the process, as Prometheus expects, so startup does not have to read
// the whole log. Current values, such as connected workers and waiting slots, are read from the
// process at each scrape. A process counts all events of its log or none, so do not sum these
// counters across the members of a cluster.
package metrics

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/projections"
)

// Name is the name of the projection.
const Name = "metrics"

// Sources supplies the values that are read from the process at each scrape. Both functions are
// optional and must not block.
type Sources struct {
	Projections func() []projections.Status
	Figures     func(ctx context.Context) []Figure
}

// A Figure is one metric value reported by the process.
type Figure struct {
	Name    string // metric name without the "shardy_" prefix
	Help    string
	Counter bool // a counter if set, otherwise a gauge
	Label   string
	Of      string // value of Label; set both or neither
	Value   float64

	SecondLabel, SecondOf string // another label and its value; only together with Label
}

// Metrics is the projection that serves /metrics.
type Metrics struct {
	series   *series // nil unless counts is set
	registry *prometheus.Registry
	scrape   http.Handler
	counts   bool // whether events are counted

	mu    sync.Mutex // guards the fields below
	at    events.Position
	start events.Position
	open  *submissions
}

var (
	_ projections.Projection = (*Metrics)(nil)
	_ projections.Batcher    = (*Metrics)(nil)
)

// New returns a projection that counts the events after start.
func New(start events.Position, src Sources) *Metrics {
	m := NewWithoutCounters(start, src)
	m.counts = true
	m.series = newSeries()
	m.registry.MustRegister(m.series.all()...)
	return m
}

// NewWithoutCounters returns a projection that serves only the values of the process, for one that does not receive
// the whole log. It omits the series that count events.
func NewWithoutCounters(start events.Position, src Sources) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry(), at: start, start: start, open: newSubmissions(maxSubmissions)}
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collectors.NewBuildInfoCollector(), newProcessCollector(src))
	m.scrape = promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4, EnableOpenMetrics: true})
	return m
}

// ServeHTTP serves a Prometheus scrape.
func (m *Metrics) ServeHTTP(w http.ResponseWriter, r *http.Request) { m.scrape.ServeHTTP(w, r) }

// Name returns "metrics".
func (m *Metrics) Name() string { return Name }

// Batch limits the projection to about two batches per second, which is more often than it is
// scraped.
func (m *Metrics) Batch() projections.Batch {
	return projections.Batch{MinCoalesce: 500 * time.Millisecond}
}

// Filter matches all events if they are counted. Otherwise it matches a few rare types, because a filter cannot match
// nothing.
func (m *Metrics) Filter() events.Filter {
	if m.counts {
		return events.Filter{}
	}
	return saved.WithAnchors()
}

// Position returns the log position up to which events have been counted.
func (m *Metrics) Position() events.Position {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.at
}

// Apply counts a batch. It fails if a record of a known type cannot be decoded, because that means
// that the log is corrupt.
func (m *Metrics) Apply(_ context.Context, batch []events.Record, upTo events.Position) error {
	if !m.counts {
		batch = nil
	}
	facts := make([]events.Fact, len(batch))
	for i := range batch {
		if !decodedTypes[batch[i].Type] {
			continue
		}
		f, err := projections.Fact(&batch[i])
		if err != nil && !errors.Is(err, events.ErrUnknownType) {
			return fmt.Errorf("metrics: %w", err)
		}
		facts[i] = f
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	types := map[string]float64{}
	for i := range batch {
		types[batch[i].Type]++
		m.count(&batch[i], facts[i])
	}
	for t, n := range types {
		m.series.events.WithLabelValues(typeLabel(t)).Add(n)
	}
	m.at = upTo
	return nil
}

// Reset zeroes the counters and returns to the start position. Prometheus treats this like a
// process restart.
func (m *Metrics) Reset(context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.counts {
		m.series = m.series.reset(m.registry)
	}
	m.open = newSubmissions(maxSubmissions)
	m.at = m.start
	return nil
}

// SkipTo implements projections.Skipper. The counters keep their values.
func (m *Metrics) SkipTo(horizon events.Position) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.open = newSubmissions(maxSubmissions) // Their verdicts may have been skipped.
	m.at = horizon
}
