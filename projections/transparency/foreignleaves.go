package transparency

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
)

// This file verifies the checkpoints of earlier releases, in whose trees foreign records are leaves.

// An outcome is the result of comparing a checkpoint with the log. A greater outcome is worse.
type outcome int

const (
	intact outcome = iota
	scavenged
	contradicted
)

func worst(outcomes []outcome) outcome { return slices.Max(append([]outcome{intact}, outcomes...)) }

const scavengedDetail = "they also cover the events of other applications, some of which were deleted or scavenged"

// isShared reports whether a log has, or may have had, foreign records.
func isShared(s *projections.Survey) bool { return s.Foreign.Events > 0 || s.Trimmed }

// headsOf returns the stored checkpoints, followed by the size and root of the stored tree.
func headsOf(s *storedTree, kept []Kept) (heads []Checkpoint) {
	for _, k := range kept {
		heads = append(heads, k.Checkpoint)
	}
	return append(heads, Checkpoint{Size: s.edge.size, Root: s.edge.root()})
}

// rootsAt compares each checkpoint with the tree of all records of log. It also passes the records
// to each, unless that is nil.
func rootsAt(ctx context.Context, log Log, heads []Checkpoint, each func(*events.Record, tlog.Hash)) ([]outcome, error) {
	var e edge
	roots := map[int64]tlog.Hash{}
	for _, c := range heads {
		roots[c.Size] = tlog.Hash{}
	}
	roots[0] = e.root()
	err := scan(ctx, log, 0, 0, func(records []events.Record, hashes []tlog.Hash) error {
		for i, h := range hashes {
			e.add(h, nil)
			if _, wanted := roots[e.size]; wanted {
				roots[e.size] = e.root()
			}
			if each != nil {
				each(&records[i], h)
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the log: %w", err)
	}
	outcomes := make([]outcome, len(heads))
	for i, c := range heads {
		if c.Size > e.size || roots[c.Size] != c.Root {
			outcomes[i] = contradicted
		}
	}
	return outcomes, nil
}

// A leafWalk finds the leaves of a stored tree in a log that has gained or lost foreign records.
type leafWalk struct {
	tiles *tileReader
	end   events.Position // the position up to which the tree had read the log
	next  int64           // index of the next leaf to find
	ended bool
	// These are the index of the first leaf whose record is gone, and the index at which one of
	// Shardy's records is not in the tree.
	missing, altered int64
}

func (w *leafWalk) step(r *events.Record, h tlog.Hash) {
	if w.ended {
		return
	}
	own := rooms.Owns(r.Stream)
	for i := w.next; i < w.tiles.edge.size; i++ {
		leaf, err := w.tiles.leaf(i)
		switch {
		case err != nil:
			w.ended, w.altered = true, w.next
			return
		case leaf == h:
			if i > w.next {
				w.missing = min(w.missing, w.next)
			}
			w.next = i + 1
			return
		case !own:
			return // A search for every foreign record would take quadratic time.
		}
	}
	if w.ended = true; r.Pos <= w.end {
		w.altered = w.next
	}
}

// checkWithForeign compares checkpoints with the log under the rule that every record is a leaf.
// With the tiles in s, it also accepts a log that has gained foreign records between the leaves, as
// a copy does. A hash does not tell whose record is gone, so scavenged is an explanation and never
// a proof.
func checkWithForeign(ctx context.Context, log Log, s *storedTree, heads []Checkpoint, survey *projections.Survey) ([]outcome, error) {
	tiles := &tileReader{edge: s.edge, cache: newTileCache(), read: s.fullTile}
	w := leafWalk{tiles: tiles, end: s.at, missing: math.MaxInt64, altered: math.MaxInt64}
	origin, err := readOrigin(ctx, log)
	if err != nil {
		return nil, err
	}
	outcomes, err := rootsAt(ctx, log, heads, func(r *events.Record, h tlog.Hash) {
		origin.observe(r)
		w.step(r, h)
	})
	if err != nil {
		return nil, err
	}
	explained := survey.Trimmed && len(survey.Retention.Limits) == 0
	// No checkpoint has foreign leaves if the log has kept its first origin through the upgrade.
	mayHaveForeign := origin.changed || origin.earlier
	for i, c := range heads {
		e, err := tiles.edgeAt(c.Size)
		inTiles := err == nil && e.root() == c.Root
		switch {
		case outcomes[i] == intact, (inTiles || c.Size > s.edge.size) && w.altered < c.Size:
		case inTiles && min(w.missing, w.next) >= c.Size:
			outcomes[i] = intact
		case explained && (inTiles || c.Size > s.edge.size && mayHaveForeign):
			outcomes[i] = scavenged
		}
	}
	return outcomes, nil
}

// verifyOwn is verify for a log whose leaves are Shardy's own records. Whatever does not match
// under that rule gets a second comparison under the rule of earlier releases.
func verifyOwn(ctx context.Context, log Log, dir storage, opts VerifyOptions) (Report, error) {
	begun := time.Now()
	current, scope, err := currentTree(dir)
	if err != nil {
		return Report{}, err
	}
	var survey projections.Survey
	r, err := verify(ctx, ownLog{surveyedLog{log, &survey}}, current, opts)
	// That comparison needs every record.
	incomplete := r.Horizon != nil || slices.ContainsFunc(r.Found, func(f Finding) bool { return f.Kind == Unreadable || f.Kind == Unannounced })
	if err == nil && !r.Clean() && isShared(&survey) && !incomplete {
		old := dir
		if current == dir && scope != "" {
			old = newMemoryStorage()
		}
		r, err = reverify(ctx, log, old, current, opts, r, &survey)
	}
	if err != nil {
		return Report{}, err
	}
	r.Foreign, r.Retention = survey.Foreign, survey.Limits()
	if r.Seconds = time.Since(begun).Seconds(); r.Seconds > 0 {
		r.EventsPerS = float64(r.Events) / r.Seconds
	}
	return r, nil
}

// affected returns the number of leaves that the findings of r concern, counting an unlisted
// finding as one.
func affected(r Report) int64 {
	n := r.Findings - int64(len(r.Found))
	for _, f := range r.Found {
		n += f.Count
	}
	return n
}

// reverify revises the report first, which compared Shardy's own records with the tree current. The
// tree old may have foreign leaves. It is either current itself, its predecessor, or empty.
func reverify(ctx context.Context, log Log, old, current storage, opts VerifyOptions, first Report, survey *projections.Survey) (Report, error) {
	// The first comparison has reported damaged files.
	s, serr := readStored(old)
	kept, _, kerr := readKept(old, opts.Key)
	heads := headsOf(s, kept)
	stored := len(heads)
	for _, signed := range opts.Outside {
		c, err := openFor(signed, opts.Key)
		if err != nil {
			return Report{}, err
		}
		heads = append(heads, c)
	}
	outcomes, err := checkWithForeign(ctx, log, s, heads, survey)
	if err != nil {
		return Report{}, err
	}
	accepted := old == current && serr == nil && kerr == nil && worst(outcomes[:stored]) != contradicted
	if old == current && !accepted {
		// The tree was built under the rule that leaves less to explain.
		if r, err := verify(ctx, log, old, opts); err != nil || !r.Clean() && affected(r) < affected(first) {
			return r, err
		}
	}
	rest, lost := opts, []int64{}
	rest.Outside = nil
	for i, o := range first.Outside {
		switch outcome := outcomes[stored+i]; {
		case o.Matches || outcome == contradicted || strings.HasSuffix(o.Origin, secondOrigin):
			rest.Outside = append(rest.Outside, opts.Outside[i])
		case outcome == scavenged:
			lost = append(lost, o.Size)
		default:
			first.Outside[i].Matches = true
		}
	}
	if accepted {
		current = newMemoryStorage()
	}
	r, err := verify(ctx, ownLog{log}, current, rest)
	if err != nil {
		return Report{}, err
	}
	r.Outside = first.Outside
	if accepted {
		r.TreeSize, r.Checkpoints = s.edge.size, int64(len(kept))
		for i, k := range kept {
			if outcomes[i] == intact {
				r.Matched, r.Signed = r.Matched+1, k.Checkpoint.Size
			}
		}
		if worst(outcomes[:stored]) == scavenged {
			lost = append(lost, s.edge.size)
		}
	}
	if len(lost) > 0 {
		r.Findings++
		r.Found = append(r.Found, newFinding(Scavenged, 0, slices.Max(lost), nil, "checkpoints of an earlier release cannot be verified: %s; "+
			"`shardy audit replay` checks that Shardy's streams are complete", scavengedDetail))
	}
	return r, nil
}
