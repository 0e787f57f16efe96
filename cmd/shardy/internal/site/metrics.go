package site

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
)

// Metrics scrapes the orchestrator at addr, and returns each value by its name and labels as they are written there. It
// checks that the reference in the manual describes each of Shardy's metrics.
func (s *Site) Metrics(addr string) map[string]float64 {
	s.Helper()
	return s.MetricsWith(http.DefaultClient, addr)
}

// MetricsWith is like Metrics, with a client that may carry a token.
func (s *Site) MetricsWith(client *http.Client, addr string) map[string]float64 {
	s.Helper()
	reference, err := os.ReadFile("../../../../docs/reference/metrics.md")
	s.Must(err)
	res, err := client.Get("http://" + addr + "/metrics")
	s.Must(err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	s.Must(err)
	if res.StatusCode != http.StatusOK {
		s.Fatalf("/metrics: %s: %s", res.Status, body)
	}
	values := map[string]float64{}
	for line := range strings.Lines(string(body)) {
		switch fields := strings.Fields(line); {
		case strings.HasPrefix(line, "# TYPE shardy_"):
			if !strings.Contains(string(reference), fmt.Sprintf("| `%s` | %s |", fields[2], fields[3])) {
				s.Fatalf("docs/reference/metrics.md lacks the %s %s", fields[3], fields[2])
			}
		case strings.HasPrefix(line, "shardy_"):
			values[fields[0]], err = strconv.ParseFloat(fields[len(fields)-1], 64)
			s.Must(err)
		}
	}
	return values
}
