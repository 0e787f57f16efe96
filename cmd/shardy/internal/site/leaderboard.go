package site

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/shardy-network/orchestrator/projections/leaderboard"
)

// AwaitLeaderboard waits until the leaderboard at addr has the given total of results and exactly the given names,
// which must be sorted.
func (s *Site) AwaitLeaderboard(addr string, results uint64, names ...string) {
	s.Helper()
	s.Poll(fmt.Sprintf("the leaderboard has %d results and the names %q", results, names), func() bool {
		res, err := http.Get("http://" + addr + leaderboard.Path + "/data.json")
		s.Must(err)
		defer res.Body.Close()
		if res.StatusCode == http.StatusServiceUnavailable {
			return false
		}
		var figures leaderboard.Figures
		s.Must(json.NewDecoder(res.Body).Decode(&figures))
		var got []string
		for _, row := range figures.Leaders {
			got = append(got, row.Name)
		}
		slices.Sort(got)
		return figures.Results == results && slices.Equal(got, names)
	})
}
