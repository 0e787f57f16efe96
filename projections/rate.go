package projections

import "time"

// rateWindow is the period over which a rate is averaged, in seconds.
const rateWindow = 10

// rateMeter counts records in buckets of one second. The zero value is ready to use.
type rateMeter struct {
	begin   time.Time // the time of the first call of add
	seconds [rateWindow + 1]struct {
		second int64
		n      uint64
	}
}

func (r *rateMeter) add(now time.Time, n int) {
	if r.begin.IsZero() {
		r.begin = now
	}
	s := now.Unix()
	slot := &r.seconds[s%int64(len(r.seconds))]
	if slot.second != s {
		slot.second, slot.n = s, 0
	}
	slot.n += uint64(n)
}

// at returns the mean number of records per second over the last rateWindow seconds.
func (r *rateMeter) at(now time.Time) float64 {
	if r.begin.IsZero() {
		return 0
	}
	sum := uint64(0)
	for _, s := range r.seconds {
		if age := now.Unix() - s.second; age >= 0 && age <= rateWindow {
			sum += s.n
		}
	}
	seen := min(max(now.Sub(r.begin).Seconds(), 1), rateWindow)
	return float64(sum) / seen
}
