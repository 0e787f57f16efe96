package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// durationBuckets are the histogram bounds in seconds, from one millisecond to ten minutes.
var durationBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 120, 300, 600}

// series holds the metrics that are derived from facts.
type series struct {
	events      *prometheus.CounterVec // by type
	submitted   *prometheus.CounterVec // by kind
	decided     *prometheus.CounterVec // by outcome, basis
	deadLetters *prometheus.CounterVec // by reason
	requeued    prometheus.Counter
	mismatches  prometheus.Counter
	refuted     prometheus.Counter
	corrected   prometheus.Counter
	reused      prometheus.Counter
	checks      prometheus.Counter
	recomputed  prometheus.Counter
	replaced    prometheus.Counter
	waves       prometheus.Counter
	spares      prometheus.Counter
	referees    *prometheus.CounterVec // by outcome
	replicas    *prometheus.CounterVec // by the "standing" label: agreeing or contradicted
	fuel        prometheus.Counter
	attempts    prometheus.Counter
	returned    *prometheus.CounterVec // by status
	rejected    *prometheus.CounterVec // by reason
	stripped    *prometheus.CounterVec // by reason
	admitted    *prometheus.CounterVec // by tier
	refused     *prometheus.CounterVec // by reason
	challenges  *prometheus.CounterVec // by kind, outcome
	banned      prometheus.Counter
	quarantined prometheus.Counter
	pipelines   *prometheus.CounterVec // by outcome
	latency     prometheus.Histogram
	run         prometheus.Histogram

	cached map[counterKey]prometheus.Counter
}

// counterKey identifies one counter of a vector by an enum value.
type counterKey struct {
	vector *prometheus.CounterVec
	value  int32
}

// maxCachedCounters limits the counter cache, because a log may contain enum values that the schema
// does not define.
const maxCachedCounters = 256

// counter returns a counter of vector from a cache. It is used for the counters that every job
// increments, to avoid building their labels each time.
func (s *series) counter(vector *prometheus.CounterVec, value int32, labels func() []string) prometheus.Counter {
	c := s.cached[counterKey{vector, value}]
	if c == nil {
		c = vector.WithLabelValues(labels()...)
		if len(s.cached) < maxCachedCounters {
			s.cached[counterKey{vector, value}] = c
		}
	}
	return c
}

func newSeries() *series {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "shardy_" + name, Help: help})
	}
	vector := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "shardy_" + name, Help: help}, labels)
	}
	histogram := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: "shardy_" + name, Help: help, Buckets: durationBuckets})
	}
	return &series{
		cached:      map[counterKey]prometheus.Counter{},
		events:      vector("log_events_total", "Events in the log, by type.", "type"),
		submitted:   vector("jobs_submitted_total", "Jobs submitted.", "kind"),
		decided:     vector("jobs_decided_total", "Jobs that ended, by outcome. For verified jobs, basis is the rule that decided the verdict.", "outcome", "basis"),
		deadLetters: vector("dead_letters_total", "Jobs that were dead-lettered.", "reason"),
		requeued:    counter("dead_letters_requeued_total", "Dead letters that were requeued for a new round."),
		mismatches:  counter("consensus_mismatches_total", "Waves that ended with conflicting results."),
		refuted:     counter("votes_refuted_total", "Jobs in which a check by the referee found that the workers had agreed on a wrong result."),
		corrected:   counter("verdicts_corrected_total", "Verdicts that were found to be wrong after they had taken effect."),
		reused:      counter("chunks_reused_total", "Chunks of pipelines that took an earlier verdict instead of being computed."),
		checks:      counter("sample_checks_total", "Jobs that the referee has computed for the sample of a pipeline."),
		recomputed:  counter("chunks_recomputed_total", "Times that a chunk was given to other workers, because one of its workers was caught."),
		replaced:    counter("chunks_corrected_total", "Accepted outcomes of chunks that a check or a recomputation has replaced by different ones."),
		waves:       counter("waves_opened_total", "Waves opened after the first wave of a round."),
		spares:      counter("spares_opened_total", "Spare replicas opened for tasks that ran far longer than similar ones."),
		referees:    vector("referee_runs_total", "Referee runs by outcome. The referee recomputes jobs that are disputed or randomly selected for a check.", "outcome"),
		replicas:    vector("replicas_judged_total", "Results of verified jobs, by whether they agree with the verdict.", "standing"),
		fuel:        counter("fuel_verified_total", "Fuel consumed by verified jobs, counting one replica per job."),
		attempts:    counter("attempts_total", "Assignments dispatched to a worker."),
		returned:    vector("results_returned_total", "Results accepted from workers, by status.", "status"),
		rejected:    vector("results_rejected_total", "Results rejected as invalid before any comparison with other results.", "reason"),
		stripped:    vector("assignments_stripped_total", "Assignments revoked from a worker, by reason.", "reason"),
		admitted:    vector("workers_admitted_total", "Workers that were admitted, by tier.", "tier"),
		refused:     vector("workers_refused_total", "Workers that were refused admission.", "reason"),
		challenges:  vector("challenges_total", "Benchmark challenges of workers, by kind and outcome.", "kind", "outcome"),
		banned:      counter("workers_banned_total", "Workers that were banned."),
		quarantined: counter("workers_quarantined_total", "Times that a worker was quarantined for wrong results or failed tasks."),
		pipelines:   vector("pipelines_total", "Pipelines that were submitted, completed, failed, cancelled, resumed or rewound to an earlier stage.", "event"),
		latency:     histogram("job_duration_seconds", "Time from submission to verification in seconds, for jobs submitted since the process started."),
		run:         histogram("run_duration_seconds", "Time from a worker's acknowledgement of a task to its result, in seconds."),
	}
}

func (s *series) all() []prometheus.Collector {
	return []prometheus.Collector{
		s.events, s.submitted, s.decided, s.deadLetters, s.requeued, s.mismatches, s.refuted, s.corrected, s.reused, s.waves, s.spares, s.referees, s.replicas, s.fuel,
		s.attempts, s.returned, s.rejected, s.stripped, s.admitted, s.refused, s.challenges, s.banned, s.quarantined, s.pipelines,
		s.checks, s.recomputed, s.replaced, s.latency, s.run,
	}
}

// reset replaces all series in registry with new ones at zero, for a rebuild of the projection.
func (s *series) reset(registry *prometheus.Registry) *series {
	for _, c := range s.all() {
		registry.Unregister(c)
	}
	fresh := newSeries()
	registry.MustRegister(fresh.all()...)
	return fresh
}

// label converts an enum value's name to a label value: "STRIP_REASON_ACK_TIMEOUT" with the prefix
// "STRIP_REASON_" becomes "ack_timeout". A value that the schema does not define becomes "unknown",
// which keeps the set of label values bounded.
func label(name, prefix string) string {
	plain, ok := strings.CutPrefix(name, prefix)
	if !ok {
		return "unknown"
	}
	return strings.ToLower(plain)
}
