package leaderboard

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func get(p *Page, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w
}

func TestTextStaysText(t *testing.T) {
	const markup = "</title><i>"
	runs := func(context.Context) ([]Run, error) { return []Run{{Title: markup}}, nil }
	load := func(context.Context) (Figures, error) {
		board := &Board{Leaders: []Row{{Name: markup}}}
		return Figures{Board: board}, nil
	}
	p := New(Config{Operator: markup, Description: markup, HasLeaderboard: true, Load: load, Runs: runs})
	for path, want := range map[string]int{Path: 4, "/": 6} {
		if page := get(p, path).Body.String(); strings.Contains(page, "<i>") || strings.Count(page, "&lt;i&gt;") != want {
			t.Error(page)
		}
	}
}

func TestProjectPageOmitsPrivateOrIncompleteFigures(t *testing.T) {
	for public, err := range map[bool]error{false: nil, true: context.DeadlineExceeded} {
		p := New(Config{
			Operator:       "Lab",
			HasLeaderboard: public,
			Runs:           func(context.Context) ([]Run, error) { return nil, err },
			Load: func(context.Context) (Figures, error) {
				return Figures{Board: &Board{Results: 987, Leaders: []Row{{Name: "Ada"}}}}, err
			},
		})
		page := get(p, "/").Body.String()
		if !strings.Contains(page, "Lab") || strings.Contains(page, "Ada") || strings.Contains(page, "987") {
			t.Error(page)
		}
	}
}

func TestCallersShareOneLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		loads := 0
		p := New(Config{Load: func(context.Context) (Figures, error) {
			loads++
			if loads == 1 {
				return Figures{}, context.DeadlineExceeded
			}
			return Figures{Board: new(Board)}, nil
		}})
		for i, want := range []int{http.StatusServiceUnavailable, http.StatusOK} {
			for _, path := range []string{Path, Path + "?again", Path + "/data.json"} {
				if got := get(p, path).Code; got != want || loads != i+1 {
					t.Errorf("%s: status %d after %d loads, want %d after %d", path, got, loads, want, i+1)
				}
			}
			time.Sleep(MaxAge)
		}
	})
}
