package diskspace

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// A Remote is an event log whose server reports its disk.
type Remote interface {
	// Disk returns the server's latest measurement, without a name and a directory. Its Size is 0 if there is none.
	Disk(ctx context.Context) (Disk, error)
}

// remoteInterval is the time between two questions to a server that has plenty of space.
const remoteInterval = 2 * time.Second

// Follow treats the disk of a log server like a local one with the name "log", until ctx is done. No request waits
// for the server: its latest report applies, also during an outage.
func (g *Guard) Follow(ctx context.Context, log Remote) {
	for {
		d, err := log.Disk(ctx)
		if err == nil {
			d.Name = "log"
			g.remote.Store(&d)
		}
		pause := remoteInterval
		if d.available() < ballastFrom*d.Reserve {
			pause = maxAge
		}
		if ctxtime.Sleep(ctx, pause) != nil {
			return
		}
	}
}
