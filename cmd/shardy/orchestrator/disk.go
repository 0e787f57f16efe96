package orchestrator

import (
	"cmp"
	"context"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/projections/metrics"
)

// diskWarningDays is the forecast below which the dashboard warns. The alert ShardyDiskFilling has the same limit.
const diskWarningDays = 3

// watchDisks starts to keep the reserve and to record the free space. It must run before the process writes to its data
// directory.
func (s *stores) watchDisks() {
	cfg := diskspace.Config{Reserve: s.cfg.DiskReserve, Measure: pebblelog.DiskSpace, Logger: s.cfg.Logger}
	historyFile := ""
	if s.cfg.DataDir != "" {
		historyFile = filepath.Join(s.cfg.DataDir, storage.DiskHistoryFile)
		cfg.Disks = append(cfg.Disks, diskspace.Disk{Name: "data", Dir: s.cfg.DataDir})
	}
	if dir := blobs.DirOf(s.cfg.BlobURL); dir != "" {
		cfg.Disks = append(cfg.Disks, diskspace.Disk{Name: "blobs", Dir: dir})
	}
	s.disk = diskspace.New(cfg)
	s.closers.run(s.disk.Run)
	s.closers.run(func(ctx context.Context) { s.disk.Record(ctx, historyFile) })
}

// spareInDataDir returns the bytes beyond the reserve. A disk that cannot be measured sets no limit.
func (s *stores) spareInDataDir() int64 {
	if d := s.disk.Disks()[0]; d.Size > 0 {
		return d.Spare()
	}
	return math.MaxInt64
}

// diskForecast returns the forecast for the disk that will be full first, or false if there is none yet.
func (s *stores) diskForecast() (diskspace.Forecast, bool) {
	all := s.disk.Forecasts()
	if len(all) == 0 {
		return diskspace.Forecast{}, false
	}
	return slices.MinFunc(all, func(a, b diskspace.Forecast) int { return cmp.Compare(a.Days, b.Days) }), true
}

// diskNotice returns the dashboard's text about the disks, if there is one, and whether it is a warning.
func (s *stores) diskNotice() (text string, warning bool) {
	if err := s.disk.Err(); err != nil {
		return err.Error(), true
	}
	f, ok := s.diskForecast()
	if !ok {
		return "", false
	}
	return f.String(), f.Days < diskWarningDays
}

// prepareDeletions advances the holdings while they still fit on the disk, until ctx is done. They are otherwise built by
// the first deletion, and those of a long history would not fit into the reserve of a full disk.
func (o *Orchestrator) prepareDeletions(ctx context.Context) {
	if o.views.tree == nil || o.cfg.DataDir == "" { // A lean member has no data that grows with the history.
		return
	}
	for ctxtime.Sleep(ctx, time.Second) == nil {
		if d := o.storage.disk.Disks()[0]; d.Reserve > 0 {
			// A deletion reports the same error.
			_ = o.views.holdings.Prepare(ctx, o.views.tree.PublishedSize(), d.Spare())
		}
	}
}

// diskMetrics returns the state of the disks. It omits the space of one that cannot be measured.
func (s *stores) diskMetrics() []metrics.Figure {
	full := boolValue(s.disk.Err() != nil)
	all := []metrics.Figure{gauge("disk_full", "1 while uploads and new work are refused for lack of disk space.", full)}
	for _, d := range s.disk.Disks() {
		if d.Size == 0 {
			continue
		}
		all = append(all, metrics.Figure{
			Name: "disk_free_bytes", Label: "directory", Of: d.Name, Value: float64(d.Free),
			Help: "Free space on the file systems of the data directory, a blob directory and a Shardy log server.",
		}, metrics.Figure{
			Name: "disk_size_bytes", Label: "directory", Of: d.Name, Value: float64(d.Size),
			Help: "Size of the same file systems.",
		})
	}
	const secondsPerDay = 24 * 60 * 60
	for _, f := range s.disk.Forecasts() {
		all = append(all, metrics.Figure{
			Name: "disk_time_until_full_seconds", Label: "directory", Of: f.Name, Value: f.Days * secondsPerDay,
			Help: "Forecast of the time until only the reserve is left. It is +Inf without growth, and absent for the first day.",
		})
	}
	return all
}
