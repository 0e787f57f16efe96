package dashboard

import (
	"context"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/projections"
)

// projectionPages serves the status of the projections and the form that rebuilds one.
type projectionPages struct {
	runner Runner
	log    Log
	logger *slog.Logger
	rates  rateMeter
}

func (pg *projectionPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{
				name: "projections", route: "/projections", title: "Projections", nav: "projections", audience: staffOnly,
				live: true, every: 2 * time.Second, view: pg.list,
			},
		},
		actions: []action{
			{
				route: "/projections/{name}/rebuild", roles: access.Admin,
				do: func(ctx context.Context, q *pageRequest) (string, string, error) {
					name := q.Path["name"]
					if q.Form.Get("sure") != name {
						return "", linkProjections(), &Refusal{
							Code: "CONFIRM",
							Text: "Nothing was rebuilt. Type the projection's name to confirm.",
						}
					}
					if err := pg.runner.Rebuild(ctx, name); err != nil {
						return "", "", err
					}
					pg.logger.Info("projection rebuild requested from the dashboard", "projection", name, "by", q.Viewer.Name)
					return "The projection " + name + " is being rebuilt from the log.", linkProjections(), nil
				},
			},
		},
	}
}

type projectionsView struct {
	Head  cell
	Table table
	Forms []form
	Note  string
}

func (pg *projectionPages) list(ctx context.Context, q *pageRequest) (any, error) {
	v := &projectionsView{Table: table{
		Caption: "Projections",
		Columns: columns("Projection", "State", "Position#", "Behind#", "Rate#", "Records#", "Batches#", "Restarts#"),
		Empty:   emptyState{Title: "No projections", Text: "This process runs no projections."},
	}}
	head, err := pg.log.Head(ctx)
	if err != nil {
		v.Note = "The event log cannot be reached, so the head shown is the last known position."
	}
	for _, s := range pg.runner.Status() {
		if err != nil {
			head = max(head, s.Head)
		}
		v.Table.add(s.Name, textCell(s.Name).withDetail(errorText(s.Err)), projectionState(s), positionCell(s.Position), cell{
			Text: behindText(s, max(head, s.Head)),
		},
			cell{
				Text:  pg.rates.rate(s, q.Now),
				Title: "records per second",
			}, countCell(s.Records), countCell(s.Batches), countCell(s.Restarts))
		v.Forms = append(v.Forms, form{
			Action: linkProjections() + "/" + s.Name + "/rebuild", Button: "Rebuild " + s.Name, Danger: true,
			Confirm: "The projection discards its state and reads the whole log again. Pages that depend on it are incomplete until it has caught up. The log is not modified.",
			Fields:  []field{{Name: "sure", Label: "Type " + s.Name + " to confirm", Max: 64}},
		})
	}
	v.Head = positionCell(head)
	return v, nil
}

func positionCell[T ~uint64](p T) cell {
	return cell{Text: formatCount(uint64(p)), Title: strconv.FormatUint(uint64(p), 10)}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return "Last error: " + err.Error()
}

// rateMeter measures each projection's throughput between successive renderings.
type rateMeter struct {
	mu   sync.Mutex
	last map[string]rateSample
}

// rateSample is the last sample of a projection's record count, with the rate computed from it.
type rateSample struct {
	at      time.Time
	records uint64
	text    string
}

// minRateInterval is the minimum time between two samples.
const minRateInterval = time.Second

func (r *rateMeter) rate(s projections.Status, now time.Time) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = map[string]rateSample{}
	}
	last, ok := r.last[s.Name]
	if !ok || s.Records < last.records {
		r.last[s.Name] = rateSample{at: now, records: s.Records, text: "–"}
		return "–"
	}
	since := now.Sub(last.at)
	if since < minRateInterval {
		return last.text
	}
	last.text = formatRate(float64(s.Records-last.records)/since.Seconds()) + "/s"
	last.at = now
	last.records = s.Records
	r.last[s.Name] = last
	return last.text
}
