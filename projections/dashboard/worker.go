package dashboard

import (
	"context"
	"encoding/hex"
	"strconv"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

type workerAction func(a WorkerActions, ctx context.Context, by string, key []byte, reason string) error

func (pg *workerPages) formActions() []action {
	act := func(name, done string, do workerAction) action {
		return action{
			route: "/workers/{key}/" + name, roles: access.Staff,
			do: func(ctx context.Context, q *pageRequest) (string, string, error) {
				key, err := workerKey(q)
				if err != nil {
					return "", "", err
				}
				to := linkWorker(key)
				if q.Form.Get("back") != "" {
					to = "" // return to the page that contained the form
				}
				reason, err := q.reason()
				if err != nil {
					return "", to, err
				}
				if pg.actions == nil {
					return "", to, errReadOnly
				}
				return done, to, do(pg.actions, ctx, q.Viewer.Name, key, reason)
			},
		}
	}
	return []action{
		act("drain", "The worker is draining: it finishes its current tasks and receives no new ones.",
			WorkerActions.DrainWorker),
		act("ban", "The worker was banned. Its tasks are reassigned to other workers.", WorkerActions.BanWorker),
		act("reinstate", "The worker was reinstated. It receives tasks once it is connected and benchmarked.",
			WorkerActions.ReinstateWorker),
		act("hide-name", "The worker's name is hidden from the leaderboard.", pg.nameAction(true)),
		act("show-name", "The worker's name is no longer hidden.", pg.nameAction(false)),
	}
}

func (pg *workerPages) nameAction(hidden bool) workerAction {
	return func(_ WorkerActions, ctx context.Context, by string, key []byte, reason string) error {
		if pg.moderateName == nil {
			return errReadOnly
		}
		return pg.moderateName(ctx, by, key, hidden, reason)
	}
}

type workerView struct {
	Key          string
	WrongResults string // summary of the worker's wrong results; empty if there are none
	Worker       *readmodel.Worker
	State        cell
	Tier         string
	Properties   []property
	Compared     []comparison
	Claims       []property // self-reported values that are not measured
	Shares       []barSegment
	Record       []property
	Sessions     table
	Attempts     table
	Activity     activityChart
	JobsLink     string
	Stream       string
	Forms        []form
}

// PageTitle returns a title with the worker's key.
func (v *workerView) PageTitle() string { return "Worker " + shortID(v.Key) }

// comparison is a value that the worker claims, beside the value that its benchmark measured.
type comparison struct {
	Name, Claimed, Proven string
	Share                 []barSegment // measured share of the claim
	Summary               string       // Share as text
}

func workerKey(q *pageRequest) ([]byte, error) {
	key, err := hex.DecodeString(q.Path["key"])
	if err != nil || len(key) != 32 {
		return nil, errNotFound
	}
	return key, nil
}

// Display limits of a worker's page.
const (
	maxWorkerAttempts = 20
	maxWorkerSessions = 10
)

func (pg *workerPages) show(ctx context.Context, q *pageRequest) (any, error) {
	key, err := workerKey(q)
	if err != nil {
		return nil, err
	}
	w, err := pg.model.Worker(ctx, key)
	if err != nil {
		return nil, err
	}
	sessions, _, err := pg.model.Sessions(ctx, key, readmodel.Page{Limit: maxWorkerSessions})
	if err != nil {
		return nil, err
	}
	attempts, _, err := pg.model.Attempts(ctx, readmodel.AttemptQuery{
		Page:   readmodel.Page{Limit: readmodel.MaxPage},
		Worker: key,
	})
	if err != nil {
		return nil, err
	}
	name := hex.EncodeToString(key)
	v := &workerView{
		Key:      name,
		Worker:   w,
		State:    workerState(w.State),
		Tier:     tierText(w.Tier),
		Sessions: sessionTable(sessions),
		Attempts: attemptTable(attempts[:min(len(attempts), maxWorkerAttempts)]),
		Activity: newActivityChart(attempts, q.Now),
		JobsLink: withQuery(linkJobs(), "worker", name),
		Stream:   linkStream("worker-" + name),
		Forms:    append(workerForms(w), nameForms(w)...),
	}
	if readmodel.Caught(w.Record) {
		v.WrongResults = "This worker returned wrong results: " + wrongResultsText(w.Record) + "."
	}
	v.Properties = pg.properties(w)
	if pg.pools != nil {
		v.Properties = withPool(v.Properties, pg.pools.PoolOf(key), q.Viewer)
	}
	if pg.hasLedger {
		v.Properties = append(v.Properties, property{
			Name: "Account",
			cell: hexCell(key, linkAccount(key)).withDetail("on the ledger"),
		})
	}
	v.Compared, v.Claims = compareClaims(w)
	v.Record, v.Shares = recordBreakdown(w.Record)
	return v, nil
}

func (pg *workerPages) properties(w *readmodel.Worker) []property {
	registered, sessions := timeCell(w.Registered), countCell(w.Sessions)
	if w.Truncated {
		registered = registered.withDetail("or earlier; older events were dropped")
		sessions = sessions.withDetail("or more")
	}
	props := []property{
		{Name: "State", cell: workerStatusCell(w).withDetail(w.Detail)},
		{Name: "Display name", cell: textCell(leaderboard.DescribeName(w.Claim.GetDisplayName(), w.NameHidden))},
		{Name: "Tag", cell: textCell(leaderboard.Tag(w.Key))},
		{Name: "Tier", cell: textCell(tierText(w.Tier))},
		{Name: "Last seen", cell: timeCell(w.LastSeen)},
		{Name: "Registered", cell: registered},
		{Name: "Owner", cell: hexCell(w.Owner, "")},
		{Name: "Identity group", cell: textCell(w.Group)},
		{Name: "Connected to", cell: textCell(w.Node)},
		{Name: "Sessions", cell: sessions},
	}
	if w.Rejection != eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED {
		props = append(props, property{
			Name: "Rejection reason",
			cell: textCell(enumWords(w.Rejection.String(), "REJECTION_REASON_")),
		})
	}
	if pg.connected != nil && w.Connected {
		if l, ok := pg.connected(w.Key); ok {
			props = append(props, property{
				Name: "In flight",
				cell: textCell(formatCount(l.InFlight) + " tasks").withDetail("can accept " + formatCount(l.Credits) + " more"),
			})
		}
	}
	return props
}

// compareClaims pairs a worker's claims with its benchmark results. It also returns the claims that
// no benchmark measures.
func compareClaims(w *readmodel.Worker) ([]comparison, []property) {
	claim, proven := w.Claim, w.Proven
	one := func(name string, claimed, proved uint64, write func(uint64) string, haveClaim, haveProof bool) comparison {
		c := comparison{Name: name, Claimed: "–", Proven: "not measured"}
		if haveClaim {
			c.Claimed = write(claimed)
		}
		if haveProof {
			c.Proven = write(proved)
		}
		if haveClaim && haveProof && claimed > 0 {
			percent := min(100, 100*float64(proved)/float64(claimed))
			c.Share = []barSegment{{Tone: toneVerified, X: 0, Width: percent}}
			c.Summary = strconv.FormatFloat(percent, 'f', 0, 64) + " % of the claimed value"
		}
		return c
	}
	compared := []comparison{
		one("Speed", claim.GetMflops(), proven.GetMflops(), formatGFLOPS, claim != nil, proven != nil),
		one("Memory", claim.GetMaxAllocationBytes(), proven.GetMemoryBytes(), formatBytes, claim != nil, proven != nil),
		one("Chunk size", claim.GetChunkBytes(), 0, formatBytes, claim != nil, false),
		one("Fuel rate", 0, proven.GetFuelPerMs(), func(n uint64) string {
			return formatCount(n) + " per ms"
		}, false, proven.GetFuelPerMs() > 0),
	}
	compared[2].Proven = "none offered"
	if w.ChunkBytes > 0 {
		compared[2].Proven = formatBytes(w.ChunkBytes) + " offered"
	}
	if g := claim.GetGpu(); g != nil {
		c := one("GPU", 0, proven.GetGpuMops(), formatGOPS, false, proven.GetGpuMops() > 0)
		c.Claimed = textCell(joinWithSlash(g.GetVendor(), g.GetArchitecture())).Text
		compared = append(compared, c)
	}
	if claim == nil {
		return compared, nil
	}
	return compared, []property{
		{Name: "Cores", cell: countCell(claim.Cores)},
		{Name: "System", cell: textCell(joinWithSlash(claim.Os, claim.Arch))},
		{Name: "Engine", cell: textCell(claim.Engine)},
		{Name: "Software", cell: textCell(claim.Agent)},
	}
}

func joinWithSlash(a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + " / " + b
}

// recordBreakdown returns a worker's result counts by outcome, as properties and as a stacked bar.
func recordBreakdown(t *eventv1.Tally) ([]property, []barSegment) {
	props := []property{
		{Name: "Agreed", cell: countCell(t.GetAgreed())},
		{Name: "Contradicted", cell: countCell(t.GetContradicted())},
		{Name: "Rejected", cell: countCell(t.GetRejected())},
		{Name: "Timed out", cell: countCell(t.GetTimedOut())},
		{Name: "Dropped", cell: countCell(t.GetDropped())},
		{Name: "Failed", cell: countCell(t.GetFailed())},
		{Name: "Ringers passed", cell: countCell(t.GetRingersPassed())},
		{Name: "Confirmed by the referee", cell: countCell(t.GetChecksPassed())},
		{Name: "Found wrong by the referee", cell: countCell(t.GetRefuted())},
		{Name: "Ringers failed", cell: countCell(t.GetRingersFailed())},
		{Name: "Fuel of agreed results", cell: countCell(t.GetFuel())},
	}
	return props, barSegments(map[tone]uint64{
		toneVerified: t.GetAgreed(),
		toneDead:     t.GetContradicted() + t.GetRejected(),
		toneWaiting:  t.GetTimedOut() + t.GetDropped() + t.GetFailed(),
	}, toneVerified, toneDead, toneWaiting)
}

func sessionTable(rows []readmodel.Session) table {
	t := table{
		Caption: "Sessions", Compact: true, Columns: columns("Started", "Duration", "End reason", "Group~", "Node~"),
		Empty: emptyState{Title: "No sessions yet", Text: "The worker has not connected since it registered."},
	}
	for _, s := range rows {
		lasted := badgeCell(toneVerified, "Connected")
		why := emptyCell()
		if !s.Ended.IsZero() {
			lasted, why = durationCell(s.Ended.Sub(s.Connected)), textCell(identifierWords(s.Why))
		}
		t.add(hex.EncodeToString(s.ID), timeCell(s.Connected), lasted, why, textCell(s.Group), textCell(s.Node))
	}
	return t
}

func attemptTable(rows []readmodel.Attempt) table {
	t := table{
		Caption: "Recent attempts",
		Compact: true,
		Columns: columns("Job", "Slot~", "Outcome", "Fuel#~", "Run time#~", "When"),
		Empty:   emptyState{Title: "No attempts yet", Text: "The worker has not been assigned a task."},
	}
	for _, a := range rows {
		ran := emptyCell()
		if a.RunMs > 0 {
			ran = durationCell(time.Duration(a.RunMs) * time.Millisecond)
		}
		fuel := emptyCell()
		if a.Fuel > 0 {
			fuel = countCell(a.Fuel)
		}
		t.add(a.Job+"-"+strconv.Itoa(int(a.Slot))+"-"+strconv.Itoa(int(a.Attempt)), idCell(a.Job, linkJob(a.Job)),
			textCell(strconv.Itoa(int(a.Slot))).withDetail(attemptText(a.Attempt)), outcomeCell(&a), fuel, ran,
			timeCell(a.Dispatched))
	}
	return t
}

func attemptText(n uint32) string {
	if n <= 1 {
		return ""
	}
	return "attempt " + strconv.Itoa(int(n))
}

// outcomeCell displays the outcome of an attempt.
func outcomeCell(a *readmodel.Attempt) cell {
	b := outcomeBadge(a)
	return badgeCell(b.Tone, capitalize(b.Text)).withDetail(a.Detail)
}

// workerForms returns the forms for the actions that apply to a worker in its current state.
func workerForms(w *readmodel.Worker) []form {
	at := linkWorker(w.Key)
	drain := form{
		Action:  at + "/drain",
		Button:  "Drain",
		Reason:  true,
		Confirm: "The worker finishes its current tasks and receives no new ones until it is reinstated.",
	}
	ban := form{
		Action:  at + "/ban",
		Button:  "Ban",
		Reason:  true,
		Danger:  true,
		Confirm: "The worker is disconnected, its tasks are reassigned, and its key is rejected until it is reinstated.",
	}
	reinstate := form{
		Action:  at + "/reinstate",
		Button:  "Reinstate",
		Reason:  true,
		Confirm: "The worker receives tasks again once it is connected and has valid benchmark results.",
	}
	switch w.State {
	case readmodel.WorkerBanned:
		return []form{reinstate}
	case readmodel.WorkerDraining, readmodel.WorkerQuarantined:
		return []form{reinstate, ban}
	}
	return []form{drain, ban}
}

// nameForms returns the form that hides or shows a worker's display name, if it has one.
func nameForms(w *readmodel.Worker) []form {
	switch {
	case w.NameHidden:
		return []form{{
			Action:  linkWorker(w.Key) + "/show-name",
			Button:  "Show name",
			Reason:  true,
			Confirm: "The worker's current name appears on the leaderboard again.",
		}}
	case w.Claim.GetDisplayName() != "":
		return []form{{
			Action:  linkWorker(w.Key) + "/hide-name",
			Button:  "Hide name",
			Reason:  true,
			Confirm: "The worker leaves the leaderboard, also under any later name. It keeps working.",
		}}
	}
	return nil
}
