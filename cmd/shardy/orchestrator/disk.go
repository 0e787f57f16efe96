package orchestrator

import (
	"context"
	"sync"

	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/x/diskspace"
	"github.com/shardy-network/orchestrator/projections/metrics"
)

// watchDisks starts to keep the reserve. It must run before the process writes to its data directory.
func (o *Orchestrator) watchDisks() {
	cfg := diskspace.Config{Reserve: o.cfg.DiskReserve, Measure: pebblelog.DiskSpace, Logger: o.cfg.Logger}
	if o.cfg.DataDir != "" {
		cfg.Disks = append(cfg.Disks, diskspace.Disk{Name: "data", Dir: o.cfg.DataDir})
	}
	if dir := blobs.DirOf(o.cfg.BlobURL); dir != "" {
		cfg.Disks = append(cfg.Disks, diskspace.Disk{Name: "blobs", Dir: dir})
	}
	o.disk = diskspace.New(cfg)
	work, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { o.disk.Run(work) })
	o.onClose(func() error {
		stop()
		running.Wait()
		return nil
	})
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
func (o *Orchestrator) diskMetrics() []metrics.Figure {
	full := boolValue(o.disk.Err() != nil)
	all := []metrics.Figure{gauge("disk_full", "1 while uploads and new work are refused for lack of disk space.", full)}
	for _, d := range o.disk.Disks() {
		if d.Size == 0 {
			continue
		}
		all = append(all, metrics.Figure{
			Name: "disk_free_bytes", Label: "directory", Of: d.Name, Value: float64(d.Free),
			Help: "Free space on the file system of the data directory, and of the blob store if that is a directory.",
		}, metrics.Figure{
			Name: "disk_size_bytes", Label: "directory", Of: d.Name, Value: float64(d.Size),
			Help: "Size of the same file systems.",
		})
	}
	return all
}
