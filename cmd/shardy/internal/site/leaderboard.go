package site

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
)

// AwaitLeaderboard waits until the leaderboard at addr has the given total of results and exactly the given names,
// which must be sorted.
func (s *Site) AwaitLeaderboard(addr string, results uint64, names ...string) {
	s.Helper()
	s.Poll(fmt.Sprintf("the leaderboard has %d results and the names %q", results, names), func() bool {
		res, err := http.Get("http://" + addr + "/leaderboard/data.json")
		s.Must(err)
		defer res.Body.Close()
		if res.StatusCode == http.StatusServiceUnavailable {
			return false
		}
		var figures struct {
			Results uint64                  `json:"verified_results"`
			Leaders []struct{ Name string } `json:"leaderboard"`
		}
		s.Must(json.NewDecoder(res.Body).Decode(&figures))
		var got []string
		for _, row := range figures.Leaders {
			got = append(got, row.Name)
		}
		slices.Sort(got)
		return figures.Results == results && slices.Equal(got, names)
	})
}
