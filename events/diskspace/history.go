package diskspace

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/shardy-network/orchestrator/events/durable"
)

const (
	minutesPerHour = 60
	// saveMinutes is the time between two saves of the history, and thus the most that a restart loses.
	saveMinutes = 10
	// maxHistoryBytes limits the read of a damaged file. The history of a disk takes less than 3 KiB.
	maxHistoryBytes = 64 << 10
)

// A history holds the samples of one disk. It counts the minutes in which the process ran, and has no timestamps, so
// that setting the clock does not affect it. Whatever happened while the process was stopped appears as a single step,
// which a forecast ignores as it does an upload.
type history struct {
	Hours   []int64 `json:"hours"`   // the most bytes that were available in each complete hour, oldest first
	Minutes int     `json:"minutes"` // the number of samples in the present hour
	Peak    int64   `json:"peak"`    // the highest of those samples
}

// add returns the history after one more minute.
func (h history) add(available int64) history {
	h.Peak = max(h.Peak, available)
	h.Minutes++
	if h.Minutes < minutesPerHour {
		return h
	}
	hours := append(h.Hours, h.Peak)
	return history{Hours: hours[max(len(hours)-historyHours, 0):]}
}

// Record samples the disks for Forecasts until ctx is done. It keeps the samples in the named file across restarts,
// unless the name is empty. If the file is lost or damaged, the history begins again.
func (g *Guard) Record(ctx context.Context, file string) {
	histories, err := loadHistories(file)
	if err != nil {
		g.cfg.Logger.Warn("cannot read the history of disk space; forecasts resume in a day", "file", file, "error", err)
	}
	g.mu.Lock()
	g.histories = histories
	g.mu.Unlock()

	tick := time.Tick(time.Minute)
	for minute := 1; ; minute++ {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		g.sample()
		if file == "" || minute%saveMinutes != 0 {
			continue
		}
		if err := g.saveHistories(file); err != nil {
			g.cfg.Logger.Warn("cannot save the history of disk space", "file", file, "error", err)
		}
	}
}

// Forecasts returns a forecast for each disk that is full, or that Record has sampled for more than a day.
func (g *Guard) Forecasts() []Forecast {
	g.refresh()
	g.mu.Lock()
	defer g.mu.Unlock()
	var all []Forecast
	for _, d := range g.disks {
		if d.Size == 0 {
			continue
		}
		if f, ok := forecast(d, g.histories[d.Name].Hours); ok {
			all = append(all, f)
		}
	}
	return all
}

// sample adds a minute to the history of each disk that can be measured.
func (g *Guard) sample() {
	g.refresh()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, d := range g.disks {
		if d.Size > 0 {
			g.histories[d.Name] = g.histories[d.Name].add(d.available())
		}
	}
}

func (g *Guard) saveHistories(file string) error {
	g.mu.Lock()
	data, err := json.Marshal(g.histories)
	g.mu.Unlock()
	if err != nil {
		return err
	}
	return durable.Replace(file, data)
}

// loadHistories returns the saved histories by the names of their disks. The map is never nil, even with an error.
// The file needs no checksum, because a forecast ignores a single wrong sample.
func loadHistories(file string) (map[string]history, error) {
	none := map[string]history{}
	if file == "" {
		return none, nil
	}
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	defer f.Close()
	var saved map[string]history
	err = json.NewDecoder(io.LimitReader(f, maxHistoryBytes)).Decode(&saved)
	if err != nil || saved == nil {
		return none, err
	}
	for name, h := range saved {
		if h.Minutes < 0 { // The present hour might never end.
			return none, fmt.Errorf("the %s directory has %d samples", name, h.Minutes)
		}
	}
	return saved, nil
}
