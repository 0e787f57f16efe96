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
		kind := prometheus.GaugeValue
		if f.Counter {
			kind = prometheus.CounterValue
		}
		sendMetric(out, f.Name, f.Help, kind, f.Value, f.Label, f.Of, f.SecondLabel, f.SecondOf)
	}
}

func collectProjection(out chan<- prometheus.Metric, s projections.Status) {
	lag := 0.0
	if s.Head > s.Position {
		lag = float64(s.Head - s.Position)
	}
	const label = "projection"
	sendMetric(out, "projection_position", "Log position up to which the projection has applied all events.", prometheus.GaugeValue, float64(s.Position), label, s.Name)
	sendMetric(out, "projection_lag", "Difference between the head of the log and the projection's position. On EventStoreDB it counts bytes, not events.", prometheus.GaugeValue, lag, label, s.Name)
	sendMetric(out, "projection_lag_seconds", "Age of the oldest event that the projection has yet to apply, in seconds.", prometheus.GaugeValue, s.Lag.Seconds(), label, s.Name)
	sendMetric(out, "projection_behind_seconds", "Time for which the projection has been behind the head of the log, in seconds.", prometheus.GaugeValue, s.Behind.Seconds(), label, s.Name)
	sendMetric(out, "projection_records_total", "Records applied by the projection since the process started.", prometheus.CounterValue, float64(s.Records), label, s.Name)
	sendMetric(out, "projection_restarts_total", "Times the projection restarted reading the log after a failure.", prometheus.CounterValue, float64(s.Restarts), label, s.Name)
}

// sendMetric sends one value. An invalid metric makes the scrape fail instead of causing a panic.
func sendMetric(out chan<- prometheus.Metric, name, help string, kind prometheus.ValueType, v float64, pairs ...string) {
	var labels, values []string
	for ; len(pairs) > 1 && pairs[0] != ""; pairs = pairs[2:] {
		labels, values = append(labels, pairs[0]), append(values, pairs[1])
	}
	d := prometheus.NewDesc("shardy_"+name, help, labels, nil)
	m, err := prometheus.NewConstMetric(d, kind, v, values...)
	if err != nil {
		m = prometheus.NewInvalidMetric(d, err)
	}
	out <- m
}
