package diskspace

import (
	"math"
	"testing"
	"time"
)

const (
	gib = 1 << 30
	day = 24 * time.Hour
)

// A load returns the GiB that it occupies at some time after the start.
type load func(at time.Duration) float64

func steady(perDay float64) load {
	return func(at time.Duration) float64 { return perDay * at.Hours() / 24 }
}

// ramp takes the space evenly between two times, and keeps it.
func ramp(size float64, from, to time.Duration) load {
	return func(at time.Duration) float64 { return size * min(max(float64(at-from)/float64(to-from), 0), 1) }
}

// sawtooth takes the space evenly during each period, and releases it at the end.
func sawtooth(size float64, period time.Duration) load {
	return func(at time.Duration) float64 { return size * float64(at%period) / float64(period) }
}

// batches takes the space during the first hours of each day, and keeps it.
func batches(size float64, length time.Duration) load {
	return func(at time.Duration) float64 { return size*float64(at/day) + ramp(size, 0, length)(at%day) }
}

func TestForecastFindsTheTrend(t *testing.T) {
	const first = day + time.Hour // the time of the first forecast
	for _, c := range []struct {
		name      string
		loads     []load
		from      time.Duration // Every forecast from this time until the tenth day is checked.
		perDay    float64       // the growth in GiB that it must assume
		tolerance float64       // as a fraction of perDay
	}{
		{name: "idle", from: first},
		{name: "shrinking", loads: []load{steady(-5)}, from: first},
		{name: "hourly retention", loads: []load{sawtooth(50, time.Hour)}, from: first},
		{name: "compactions", loads: []load{sawtooth(50, 217*time.Minute)}, from: first},
		{name: "nightly cleanup", loads: []load{sawtooth(50, day)}, from: first},
		{name: "upload on the first day", loads: []load{ramp(500, 9*time.Hour, 11*time.Hour)}, from: first},
		{name: "slow upload", loads: []load{ramp(500, 6*day, 6*day+3*time.Hour)}, from: first},
		{name: "growth has ended", loads: []load{ramp(100, 0, 5*day)}, from: 9 * day},
		{name: "first forecast", loads: []load{steady(20)}, from: first, perDay: 20, tolerance: 0.15},
		{name: "steady", loads: []load{steady(20)}, from: day + 4*time.Hour, perDay: 20, tolerance: 0.001},
		{name: "steady with retention", loads: []load{steady(20), sawtooth(50, time.Hour)}, from: 2 * day, perDay: 20, tolerance: 0.01},
		{name: "steady with compactions", loads: []load{steady(20), sawtooth(9, 97*time.Minute)}, from: 2 * day, perDay: 20, tolerance: 0.25},
		{name: "steady with an upload", loads: []load{steady(20), ramp(500, 3*day, 3*day+time.Hour)}, from: 2 * day, perDay: 20, tolerance: 0.01},
		{name: "steady with a deletion", loads: []load{steady(20), ramp(-90, 7*day, 7*day+time.Minute)}, from: 2 * day, perDay: 20, tolerance: 0.01},
		{name: "new load", loads: []load{ramp(80, 6*day, 10*day)}, from: 7*day + 4*time.Hour, perDay: 20, tolerance: 0.01},
		{name: "daily batches", loads: []load{batches(20, time.Hour)}, from: 4 * day, perDay: 20, tolerance: 0.01},
		{name: "daytime load", loads: []load{batches(20, 14*time.Hour)}, from: 4 * day, perDay: 20, tolerance: 0.01},
	} {
		t.Run(c.name, func(t *testing.T) {
			var h history
			for at := time.Minute; at <= 10*day; at += time.Minute {
				left := 1000.0
				for _, l := range c.loads {
					left -= l(at)
				}
				d := Disk{Free: int64(left*gib) + gib/2, Ballast: gib / 2, Reserve: gib}
				h = h.add(d.available())
				f, ok := forecast(d, h.Hours)
				if ok != (at >= first) {
					t.Fatalf("after %v, there is a forecast: %t", at, ok)
				}
				if at >= c.from && math.Abs(left/f.Days-c.perDay) > c.perDay*c.tolerance {
					t.Fatalf("after %v, %.0f GiB last for %.1f days, want %.1f", at, left, f.Days, left/c.perDay)
				}
			}
			if len(h.Hours) > historyHours {
				t.Errorf("the history has grown to %d hours", len(h.Hours))
			}
		})
	}
}

func TestForecastInWords(t *testing.T) {
	for days, want := range map[float64]string{
		0:           "is full",
		0.01:        "will be full within a day",
		1.4:         "will be full in about a day",
		1.5:         "will be full in about 2 days",
		41.7:        "will be full in about 42 days",
		1e15:        "will last for more than a year",
		math.Inf(1): "is not filling up",
	} {
		if got := (Forecast{Name: "log", Days: days}).String(); got != "the disk of the log directory "+want {
			t.Errorf("%v days: %q, want %q", days, got, want)
		}
	}
}
