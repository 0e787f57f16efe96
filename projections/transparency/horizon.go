package transparency

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// clockTolerance is the amount by which the clocks of orchestrators, log servers and auditors may differ.
const clockTolerance = time.Hour

// A Horizon says where the complete history of a log begins. Its JSON form is a documented contract.
type Horizon struct {
	Size    int64     `json:"size"`    // number of leaves before the horizon
	Dropped int64     `json:"dropped"` // number of those whose events were dropped
	Before  time.Time `json:"before"`  // the latest time at which one of them was appended
	KeepMs  uint64    `json:"keep_ms"` // the period for which the operator keeps all events
	Backup  string    `json:"backup"`  // the destination that has the dropped events; empty if they were discarded
}

// ReadHorizon returns the horizon of a log without verifying it, or nil if nothing was dropped.
func ReadHorizon(ctx context.Context, log logread.StreamReader) (*Horizon, error) {
	base, err := logread.Horizon(ctx, log)
	return HorizonOf(base), err
}

// HorizonOf returns the horizon that the base of a log describes, or nil for nil.
func HorizonOf(base *eventv1.HistoryBase) *Horizon {
	if base == nil {
		return nil
	}
	return &Horizon{
		Size:    int64(min(base.Size, MaxSize)),
		Dropped: int64(min(base.Dropped, MaxSize)),
		Before:  time.UnixMicro(min(max(base.BeforeUs, 0), latestUs)).UTC(),
		KeepMs:  base.KeepMs,
		Backup:  base.Backup,
	}
}

// latestUs is the latest time that JSON can represent.
var latestUs = time.Date(9999, time.December, 31, 0, 0, 0, 0, time.UTC).UnixMicro()

// keep returns the period, or a century if it is longer.
func (h *Horizon) keep() time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	return time.Duration(min(h.KeepMs, uint64(century.Milliseconds()))) * time.Millisecond
}

// String describes the horizon in one line.
func (h *Horizon) String() string {
	base := &eventv1.HistoryBase{Dropped: uint64(h.Dropped), BeforeUs: h.Before.UnixMicro()}
	if h.Backup != "" {
		base.Backup = strconv.Quote(h.Backup) // An auditor does not trust the log.
	}
	return fmt.Sprintf("complete from leaf %d; %s; the latest drop kept %s",
		h.Size, logread.DescribeHorizon(base, true), phrase.Period(h.keep()))
}

// A horizonCheck compares the gaps of a log with the facts that announce them. Gaps and the log's base are not leaves,
// so no checkpoint shows that they are what the operator has announced.
type horizonCheck struct {
	found *findings
	now   time.Time
	base  *eventv1.HistoryBase // as of the start; nil if there is none
	// keepsDropped is set if the drops that follow the base were not made in this log.
	keepsDropped bool

	announced *eventv1.HistoryBase // the latest fact, in the form of a base
	made      *eventv1.HistoryBase // the latest of those whose drop was made
	end       int64                // the number of leaves so far
	dropped   int64                // the number of those that are in gaps
	lastGap   piece
	number    uint64 // the largest number of a drop among the gaps
	tooRecent bool   // whether a recent event before the horizon was reported
}

// add takes the next piece of the log.
func (c *horizonCheck) add(p piece) {
	if p.dropped {
		c.dropped += p.end() - c.end
		c.number = max(c.number, p.record.Rev)
		c.lastGap = p
		c.lastGap.record = nil
	} else if moved := horizonMoved(p.record); moved != nil {
		c.addFact(p, moved)
	}
	if !p.dropped && uint64(p.index) < c.base.GetSize() && !c.tooRecent {
		c.checkAge(p)
	}
	c.end = p.end()
}

func (c *horizonCheck) addFact(p piece, moved *eventv1.HorizonMoved) {
	previous := c.announced
	c.announced = &eventv1.HistoryBase{
		Number:   p.record.Rev + 1,
		Size:     moved.Size,
		BeforeUs: moved.BeforeUs,
		Dropped:  moved.Dropped,
		KeepMs:   moved.KeepMs,
		Backup:   moved.Backup,
	}
	if !c.keepsDropped || c.announced.Number <= c.base.GetNumber() {
		c.made = c.announced
	}
	if moved.Size > uint64(p.index) {
		c.found.add(newFinding(Unannounced, p.index, 1, p.record, "it puts the horizon at leaf %d, which follows the announcement", moved.Size))
	}
	// The operator may have lengthened the period, so it binds only a fact that moves the horizon.
	advances := previous.GetNumber() == p.record.Rev && moved.Size > previous.GetSize()
	h := HorizonOf(c.announced)
	at := time.UnixMicro(min(moved.AtUs, c.now.UnixMicro()))
	if advances && h.Before.Add(h.keep()).After(at.Add(clockTolerance)) {
		c.found.add(newFinding(Unannounced, p.index, 1, p.record, "it moves the horizon to %s, which is within the period of %s that it claims to keep",
			h.Before.Format(time.RFC3339), h.keep()))
	}
}

// checkAge compares the horizon's date with a record that remains before the horizon. The time of a command is part of
// its leaf, unlike the time of the append.
func (c *horizonCheck) checkAge(p piece) {
	envelope, _ := events.DecodeEnvelope(*p.record) // A record without an envelope has no time.
	at := time.UnixMicro(envelope.GetCommand().GetAtUs()).UTC()
	if before := HorizonOf(c.base).Before; at.After(before.Add(clockTolerance)) {
		c.tooRecent = true
		c.found.add(newFinding(Unannounced, p.index, 1, p.record, "this event of %s precedes the horizon, whose date is given as %s",
			at.Format(time.RFC3339), before.Format(time.RFC3339)))
	}
}

// finish adds the findings that need the whole log, and returns the horizon. The argument is the base after the scan.
func (c *horizonCheck) finish(latest *eventv1.HistoryBase) *Horizon {
	if c.dropped == 0 && c.base == nil {
		return nil // A copy of the whole history has the facts, but neither gaps nor a base.
	}
	report := func(index, count int64, format string, args ...any) {
		c.found.add(newFinding(Unannounced, index, count, nil, format, args...))
	}
	// If there were drops during the scan, it may have seen any state between the two bases.
	earliest := c.base
	if latest.GetNumber() == earliest.GetNumber() {
		if c.made == nil {
			report(c.lastGap.index, c.dropped, "the log lacks %s, but no HorizonMoved fact announces a drop", phrase.Count(c.dropped, "event"))
			return nil
		}
		if latest.GetNumber() != c.made.Number || *HorizonOf(latest) != *HorizonOf(c.made) {
			report(0, 0, "the log's description of its horizon differs from the latest HorizonMoved fact")
		}
		earliest = c.made
		latest = c.made
	}
	if c.dropped > 0 && uint64(c.lastGap.end()) > latest.GetSize() {
		report(c.lastGap.index, 1<<c.lastGap.Height, "events up to leaf %d were dropped, but the horizon was announced at leaf %d",
			c.lastGap.end()-1, latest.GetSize())
	}
	if n := uint64(c.dropped); n < earliest.GetDropped() || n > latest.GetDropped() {
		report(0, c.dropped, "the log lacks %s, but %d were announced as dropped", phrase.Count(c.dropped, "event"), latest.GetDropped())
	}
	if c.number > latest.GetNumber() {
		report(0, 0, "a gap is from drop %d, but only %d were announced", c.number, latest.GetNumber())
	}
	return HorizonOf(latest)
}

// readBase is like logread.Horizon, but treats a corrupt base as missing, which a horizonCheck then reports.
func readBase(ctx context.Context, log Log) (*eventv1.HistoryBase, error) {
	base, err := logread.Horizon(ctx, log)
	if errors.Is(err, events.ErrCorrupt) {
		return nil, nil
	}
	return base, err
}
