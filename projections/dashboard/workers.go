package dashboard

import (
	"context"
	"encoding/hex"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// workerPages serves the worker list, the page of one worker, and the forms that drain, ban and
// reinstate a worker.
type workerPages struct {
	model     *readmodel.Model
	figures   func(context.Context) (Figures, error) // may be nil
	connected func(key []byte) (LiveWorker, bool)    // may be nil
	hasLedger bool
	pools     Pools   // may be nil
	actions   Actions // nil if the dashboard is read-only

	moderateName func(ctx context.Context, by string, key []byte, hidden bool, reason string) error // may be nil
}

func (pg *workerPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{
				name:     "workers",
				route:    "/workers",
				title:    "Workers",
				nav:      "workers",
				audience: staffOnly,
				live:     true,
				every:    5 * time.Second,
				view:     pg.list,
			},
			{
				name:     "worker",
				route:    "/workers/{key}",
				title:    "Worker",
				nav:      "workers",
				audience: staffOnly,
				live:     true,
				view:     pg.show,
			},
		},
		actions: pg.formActions(),
	}
}

type workersView struct {
	Tiers   []choice // with the number of known workers in each tier
	States  []choice
	Search  string
	Hidden  map[string]string // filters that the search form preserves
	Workers table
	Pager   pager
}

// tierCount holds the worker counts of one tier.
type tierCount struct {
	tier  uint32
	known int64
	by    map[readmodel.WorkerState]int64
	idle  cell
}

// countTiers counts the workers by tier. The highest tier comes first, and workers without a tier
// come last.
func countTiers(
	ctx context.Context, model *readmodel.Model, readFigures func(context.Context) (Figures, error),
) ([]tierCount, error) {
	counts, err := model.CountWorkers(ctx, readmodel.WorkerQuery{})
	if err != nil {
		return nil, err
	}
	var figures Figures
	if readFigures != nil {
		if figures, err = readFigures(ctx); err != nil {
			return nil, err
		}
	}
	var out []tierCount
	for _, tier := range []uint32{3, 2, 1, 0} {
		t := tierCount{tier: tier, by: map[readmodel.WorkerState]int64{}, idle: emptyCell()}
		for _, c := range counts {
			if c.Tier == tier {
				t.known += c.N
				t.by[c.State] += c.N
			}
		}
		for _, f := range figures.Tiers {
			if f.Tier == tier {
				t.idle = countCell(f.Idle)
			}
		}
		if t.known > 0 {
			out = append(out, t)
		}
	}
	return out, nil
}

func tierText(tier uint32) string {
	if tier == 0 {
		return "No tier"
	}
	return "Tier " + strconv.Itoa(int(tier))
}

// workerCommand is the command that starts a worker for a local orchestrator with the default
// configuration.
const workerCommand = "shardy worker --server http://127.0.0.1:7420"

// workersPageSize is the number of workers per page.
const workersPageSize = 50

func (pg *workerPages) list(ctx context.Context, q *pageRequest) (any, error) {
	query := readmodel.WorkerQuery{
		CaughtFirst: true,
		Page:        readmodel.Page{After: q.Query.Get("after"), Limit: workersPageSize},
	}
	if t := q.Query.Get("tier"); t != "" {
		n, err := strconv.ParseUint(t, 10, 8)
		if err != nil || n > 3 {
			return nil, badRequest("the tier must be 0, 1, 2 or 3")
		}
		query.Tiers = []uint32{uint32(n)}
	}
	if s := readmodel.WorkerState(q.Query.Get("state")); s != "" {
		if workerTone(s) == "" {
			return nil, badRequest("unknown worker state")
		}
		query.States = []readmodel.WorkerState{s}
	}
	query.Search = strings.ToLower(strings.TrimSpace(q.Query.Get("key")))
	v := &workersView{Search: query.Search, Hidden: map[string]string{}}
	for _, k := range []string{"tier", "state"} {
		if s := q.Query.Get(k); s != "" {
			v.Hidden[k] = s
		}
	}
	if err := pg.addFilters(ctx, q, v); err != nil {
		return nil, err
	}
	v.Workers = table{
		Caption: "Workers",
		Compact: true,
		Columns: columns("Worker", "Tier", "State", "Measured~", "Record", "Tasks#~", "Version~", "Last seen~"),
		Empty: emptyState{
			Title: "No workers found", Text: "Remove a filter, or start a worker on this machine:",
			Command: workerCommand,
		},
	}
	if len(query.Search) > 64 || strings.Trim(query.Search, "0123456789abcdef") != "" {
		v.Workers.Empty = emptyState{
			Title: "Invalid key",
			Text:  "Enter a worker key (64 hexadecimal digits) or a prefix of one.",
		}
		return v, nil
	}
	rows, next, err := pg.model.Workers(ctx, query)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		w := &rows[i]
		name := leaderboard.DescribeName(w.Claim.GetDisplayName(), w.NameHidden)
		v.Workers.add(hex.EncodeToString(w.Key), workerCell(w.Key).withDetail(name), tierCell(w.Tier),
			workerStatusWithBan(pg.actions, q, w), provenCell(w.Proven), recordCell(w.Record),
			pg.loadCell(w), textCell(w.Claim.GetAgent()), timeCell(w.LastSeen))
		if readmodel.Caught(w.Record) {
			v.Workers.Rows[i].Tone = toneDead
		}
	}
	v.Pager = newPager(q, next)
	return v, nil
}

// addFilters adds the tier and state filters to v. The state counts cover only the selected tier.
func (pg *workerPages) addFilters(ctx context.Context, q *pageRequest, v *workersView) error {
	counts, err := pg.model.CountWorkers(ctx, readmodel.WorkerQuery{})
	if err != nil {
		return err
	}
	chosen := q.Query.Get("tier")
	byTier := map[string]int64{}
	byState := map[string]int64{}
	for _, c := range counts {
		tier := strconv.Itoa(int(c.Tier))
		byTier[tier] += c.N
		if chosen == "" || chosen == tier {
			byState[string(c.State)] += c.N
		}
	}
	v.Tiers = choices(q, "tier", "All", "3", "Tier 3", "2", "Tier 2", "1", "Tier 1", "0", "No tier")
	for i, tier := range []string{"3", "2", "1", "0"} {
		v.Tiers[i+1].Count = formatCount(byTier[tier])
	}
	var pairs []string
	for _, s := range readmodel.WorkerStates {
		pairs = append(pairs, string(s), sentenceCase(string(s)))
	}
	v.States = choices(q, "state", "All", pairs...)
	for i, s := range readmodel.WorkerStates {
		v.States[i+1].Count = formatCount(byState[string(s)])
	}
	return nil
}

func sentenceCase(s string) string { return capitalize(identifierWords(s)) }

func workerTone(s readmodel.WorkerState) tone {
	switch s {
	case readmodel.WorkerConnected:
		return toneVerified
	case readmodel.WorkerDisconnected:
		return toneWaiting
	case readmodel.WorkerDraining:
		return toneMismatch
	case readmodel.WorkerRejected, readmodel.WorkerBanned, readmodel.WorkerQuarantined:
		return toneDead
	}
	return ""
}

func workerState(s readmodel.WorkerState) cell {
	if t := workerTone(s); t != "" {
		return badgeCell(t, sentenceCase(string(s)))
	}
	return badgeCell(toneQuiet, "Unknown")
}

func tierCell(tier uint32) cell {
	if tier == 0 {
		return cell{Text: "–", Title: "No tier: the worker has not been benchmarked, or its benchmark results have expired"}
	}
	return cell{Text: strconv.Itoa(int(tier)), Title: tierText(tier)}
}

func provenCell(p *eventv1.Proven) cell {
	if p == nil {
		return cell{Text: "–", Title: "Not benchmarked yet"}
	}
	return cell{Text: formatGFLOPS(p.Mflops)}.withDetail(formatBytes(p.MemoryBytes))
}

// workerStatusCell displays a worker's state. Wrong results take precedence over every state except
// banned.
func workerStatusCell(w *readmodel.Worker) cell {
	c := workerState(w.State)
	if !readmodel.Caught(w.Record) || w.State == readmodel.WorkerBanned {
		return c
	}
	return badgeCell(toneDead, "Wrong results").withDetail(identifierWords(string(w.State)))
}

// workerStatusWithBan is workerStatusCell plus a ban form if the worker returned wrong results.
func workerStatusWithBan(actions Actions, q *pageRequest, w *readmodel.Worker) cell {
	c := workerStatusCell(w)
	if readmodel.Caught(w.Record) && w.State != readmodel.WorkerBanned {
		c.Form = banForm(actions, q, w.Key, wrongResultsText(w.Record))
	}
	return c
}

// wrongResultsText summarises a worker's wrong results.
func wrongResultsText(t *eventv1.Tally) string {
	var parts []string
	if n := t.GetContradicted(); n > 0 {
		parts = append(parts, formatCount(n)+" contradicted by verdicts")
	}
	if n := t.GetRingersFailed(); n > 0 {
		parts = append(parts, formatCount(n)+" wrong on jobs with a known answer")
	}
	return strings.Join(parts, ", ")
}

// banForm returns an inline form that bans a worker, or nil if the viewer may not ban workers. The
// reason is preset, so the form has no text input and can appear in the part of a page that is
// updated live.
func banForm(actions Actions, q *pageRequest, key []byte, reason string) *form {
	if actions == nil || !q.Viewer.mayAct(access.Staff) {
		return nil
	}
	return &form{
		Action:  linkWorker(key) + "/ban",
		Button:  "Ban",
		Danger:  true,
		Back:    q.urlWith(),
		Hidden:  map[string]string{"reason": phrase.Clip(reason, maxReason/3)},
		Confirm: "The worker is disconnected, its tasks are reassigned, and its key is rejected until it is reinstated.",
	}
}

// recordCell summarises the outcomes of a worker's results.
func recordCell(t *eventv1.Tally) cell {
	if t == nil {
		return emptyCell()
	}
	c := cell{Text: formatCount(t.Agreed) + " agreed"}
	var bad []string
	if t.Contradicted > 0 {
		bad = append(bad, formatCount(t.Contradicted)+" contradicted")
	}
	if t.RingersFailed > 0 {
		bad = append(bad, phrase.Count(int(t.RingersFailed), "ringer")+" failed")
	}
	if t.Rejected > 0 {
		bad = append(bad, formatCount(t.Rejected)+" rejected")
	}
	if lost := t.TimedOut + t.Dropped + t.Failed; lost > 0 {
		bad = append(bad, formatCount(lost)+" lost")
	}
	return c.withDetail(strings.Join(bad, ", "))
}

// loadCell displays the number of tasks assigned to a connected worker.
func (pg *workerPages) loadCell(w *readmodel.Worker) cell {
	if pg.connected == nil || !w.Connected {
		return emptyCell()
	}
	l, ok := pg.connected(w.Key)
	if !ok {
		return emptyCell()
	}
	return cell{Text: formatCount(l.InFlight), Title: "can accept " + formatCount(l.Credits) + " more"}
}
