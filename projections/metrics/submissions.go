package metrics

// maxSubmissions limits the number of stored submission times. Each takes about 100 bytes.
const maxSubmissions = 200_000

// submissions stores the submission times of open jobs for the duration histogram. At the limit it
// ignores new jobs, so the histogram then covers only a sample.
type submissions struct {
	max int
	at  map[string]int64 // Unix microseconds, by stream
}

func newSubmissions(limit int) *submissions {
	return &submissions{max: limit, at: make(map[string]int64)}
}

func (s *submissions) put(stream string, us int64) {
	if len(s.at) < s.max && us > 0 {
		s.at[stream] = us
	}
}

func (s *submissions) remove(stream string) (us int64, ok bool) {
	us, ok = s.at[stream]
	delete(s.at, stream)
	return us, ok
}
