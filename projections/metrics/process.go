package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shardy-network/orchestrator/projections"
)

// scrapeTimeout limits how long a scrape waits for Sources.Figures.
const scrapeTimeout = 2 * time.Second

// processCollector queries the Sources at every scrape. Its series are not known in advance.
type processCollector struct{ src Sources }

func newProcessCollector(src Sources) prometheus.Collector { return processCollector{src} }

// Describe sends nothing, which makes this an unchecked collector.
func (processCollector) Describe(chan<- *prometheus.Desc) {}

// Collect sends the current values.
func (c processCollector) Collect(out chan<- prometheus.Metric) {
	if c.src.Projections != nil {
		for _, s := range c.src.Projections() {
			collectProjection(out, s)
		}
	}
	if c.src.Figures == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	for _, f := range c.src.Figures(ctx) {
		sendMetric(out, f)
	}
}

func collectProjection(out chan<- prometheus.Metric, s projections.Status) {
	lag := 0.0
	if s.Head > s.Position {
		lag = float64(s.Head - s.Position)
	}
	resting := 0.0
	if s.Resting {
		resting = 1
	}
	for _, f := range []Figure{
		{Name: "projection_resting", Help: "1 while a lean member relies on a full one instead of following the log for the projection.", Label: "projection", Value: resting},
		{Name: "projection_position", Help: "Log position up to which the projection has applied all events.", Label: "projection", Value: float64(s.Position)},
		{Name: "projection_lag", Help: "Difference between the head of the log and the projection's position. On EventStoreDB it counts bytes, not events.", Label: "projection", Value: lag},
		{Name: "projection_lag_seconds", Help: "Age of the oldest event that the projection has yet to apply, in seconds.", Label: "projection", Value: s.Lag.Seconds()},
		{Name: "projection_behind_seconds", Help: "Time for which the projection has been behind the head of the log, in seconds.", Label: "projection", Value: s.Behind.Seconds()},
		{Name: "projection_records_total", Help: "Records applied by the projection since the process started.", Counter: true, Label: "projection", Value: float64(s.Records)},
		{Name: "projection_restarts_total", Help: "Times the projection restarted reading the log after a failure.", Counter: true, Label: "projection", Value: float64(s.Restarts)},
	} {
		f.Of = s.Name
		sendMetric(out, f)
	}
}

// sendMetric sends one value. An invalid metric makes the scrape fail instead of causing a panic.
func sendMetric(out chan<- prometheus.Metric, f Figure) {
	kind := prometheus.GaugeValue
	if f.Counter {
		kind = prometheus.CounterValue
	}
	var labels, values []string
	if f.Label != "" {
		labels, values = []string{f.Label}, []string{f.Of}
	}
	if f.SecondLabel != "" {
		labels, values = append(labels, f.SecondLabel), append(values, f.SecondOf)
	}
	d := prometheus.NewDesc("shardy_"+f.Name, f.Help, labels, nil)
	m, err := prometheus.NewConstMetric(d, kind, f.Value, values...)
	if err != nil {
		m = prometheus.NewInvalidMetric(d, err)
	}
	out <- m
}
