package fleetpage

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/bubbletest"
	"github.com/shardy-network/orchestrator/projections/x/contributions"
)

func get(p *Page, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w
}

func TestTextStaysText(t *testing.T) {
	const markup = "</title><i>"
	p := New(Config{Load: func(context.Context) (Figures, error) {
		board := &contributions.Board{Leaders: []contributions.Row{{Name: markup}}}
		return Figures{Operator: markup, Description: markup, Board: board}, nil
	}})
	if page := get(p, Path).Body.String(); strings.Contains(page, "<i>") || strings.Count(page, "&lt;i&gt;") != 4 {
		t.Error(page)
	}
}

func TestCallersShareOneLoad(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		loads := 0
		p := New(Config{Load: func(context.Context) (Figures, error) {
			loads++
			if loads == 1 {
				return Figures{}, context.DeadlineExceeded
			}
			return Figures{Board: new(contributions.Board)}, nil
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
