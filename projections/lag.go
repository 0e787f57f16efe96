package projections

import (
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// lagMeter estimates the age of the oldest event that a projection has yet to apply. It only compares
// positions, because their differences have no fixed unit. The zero value reports no lag.
type lagMeter struct {
	// oldest is the time of the first record of the current batch. While the projection is catching up, it
	// is kept until the next batch has been read.
	oldest time.Time
	// head is a head of the log that the projection has not reached, and seen is when it was first seen.
	// They show the lag of a projection that cannot read the log.
	head events.Position
	seen time.Time
}

func (m *lagMeter) read(first time.Time) { m.oldest = first }

func (m *lagMeter) sawHead(head, reached events.Position, now time.Time) {
	if head > reached && m.seen.IsZero() {
		m.head, m.seen = head, now
	}
}

func (m *lagMeter) applied(upTo events.Position, caughtUp bool) {
	if caughtUp {
		m.oldest = time.Time{}
	}
	if upTo >= m.head {
		m.seen = time.Time{}
	}
}

// at returns the lag. It is never negative, although a remote log's clock may be ahead of this one.
func (m *lagMeter) at(now time.Time) (lag time.Duration) {
	for _, since := range []time.Time{m.oldest, m.seen} {
		if !since.IsZero() {
			lag = max(lag, now.Sub(since))
		}
	}
	return lag
}
