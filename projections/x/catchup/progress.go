package catchup

import (
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// reportEvery is the interval between two reports. A shorter read is not reported.
const reportEvery = 2 * time.Second

// Progress reports a long read of the log. It is not safe for concurrent use.
type Progress struct {
	Logger *slog.Logger
	For    string // what the log is read for

	events          uint64
	began, reported time.Time
}

// Count records that an event has been read. head is the position at which the read ends.
func (p *Progress) Count(r *events.Record, head events.Position) {
	if p.events == 0 {
		p.began = time.Now()
		p.reported = p.began
	}
	p.events++
	if time.Since(p.reported) >= reportEvery {
		p.reported = time.Now()
		p.Logger.Info("reading the event log", "for", p.For, "events", p.events, "position", r.Pos, "end", head)
	}
}

// Done ends a read. The next call of Count begins another.
func (p *Progress) Done() {
	if p.events > 0 && p.reported.After(p.began) {
		took := time.Since(p.began).Round(time.Millisecond)
		p.Logger.Info("finished reading the event log", "for", p.For, "events", p.events, "took", took)
	}
	p.events = 0
}
