package orchestrator

import (
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/projections/metrics"
)

// watchDisks starts to keep the reserve. It must run before the process writes to its data directory.
func (s *stores) watchDisks() {
	cfg := diskspace.Config{Reserve: s.cfg.DiskReserve, Measure: pebblelog.DiskSpace, Logger: s.cfg.Logger}
	if s.cfg.DataDir != "" {
		cfg.Disks = append(cfg.Disks, diskspace.Disk{Name: "data", Dir: s.cfg.DataDir})
	}
	if dir := blobs.DirOf(s.cfg.BlobURL); dir != "" {
		cfg.Disks = append(cfg.Disks, diskspace.Disk{Name: "blobs", Dir: dir})
	}
	s.disk = diskspace.New(cfg)
	s.closers.run(s.disk.Run)
}

// pauseIfFull keeps workers from computing outputs that cannot be stored.
func (o *Orchestrator) pauseIfFull(full error) {
	reason := ""
	if full != nil {
		reason = full.Error()
	}
	o.host.PauseDispatch(reason)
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
	return all
}
