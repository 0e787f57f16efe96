package autotls

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	maxResponseBytes = 1 << 20
	maxCauseBytes    = 4 << 10
)

// A pauseError is a response in which the authority asks for a pause.
type pauseError struct {
	delay time.Duration
	cause string
}

func (e *pauseError) Error() string {
	return fmt.Sprintf("the authority asks for a pause of %s: %s", e.delay, e.cause)
}

// A pausingTransport sends no further request once the authority has asked for a pause. The ACME library would retry at
// once, and its errors omit the pause. It is not safe for concurrent use.
type pausingTransport struct {
	next   http.RoundTripper
	paused error
}

func (t *pausingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if t.paused != nil {
		return nil, t.paused
	}
	res, err := t.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	delay := requestedDelay(res.Header.Get("Retry-After"), time.Now())
	if res.StatusCode < http.StatusBadRequest || delay == 0 {
		res.Body = http.MaxBytesReader(nil, res.Body, maxResponseBytes)
		return res, nil
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(res.Body, maxCauseBytes)) // The pause applies even without its cause.
	t.paused = &pauseError{delay: delay, cause: strings.Join(strings.Fields(res.Status+" "+string(body)), " ")}
	return nil, t.paused
}

// requestedDelay returns the pause that a Retry-After header asks for, from 0 to issuanceInterval.
func requestedDelay(header string, now time.Time) time.Duration {
	if at, err := http.ParseTime(header); err == nil {
		return min(max(at.Sub(now), 0), issuanceInterval)
	}
	seconds, _ := strconv.ParseUint(header, 10, 32) // The result is 0 for other text, and the maximum for a larger number.
	return min(time.Duration(seconds)*time.Second, issuanceInterval)
}
