package main

import "testing"

// BenchmarkJobs simulates jobs with two replicas while 30% of the workers collude.
func BenchmarkJobs(b *testing.B) {
	c := config{jobs: max(b.N, 100), workers: 1000, maxWrong: 1000}
	b.ReportAllocs()
	if _, err := newWorld(c, "allowance", attackOf("pairs"), 0.3, 1).run(); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(c.jobs)/b.Elapsed().Seconds(), "jobs/s")
}
