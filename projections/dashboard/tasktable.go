package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Limits on one page of a sweep's table. A download has none.
const (
	tablePageTasks   = 100
	tablePageBytes   = 16 << 20 // of the outputs, after which no further task is read
	tablePageRows    = 1000
	tablePageColumns = 40
)

// tableTimeout limits a download, which occupies one of a few snapshots.
const tableTimeout = 15 * time.Minute

type taskTableView struct {
	Name, Pipeline string
	Range          string
	Provisional    bool // the pipeline has not completed
	Shortened      bool // the page lacks rows or columns of its tasks
	Rows           table
	Pager          pager
}

func (pg *pipelinePages) hasTable(p *readmodel.Pipeline) bool {
	return pg.withTable != nil && len(p.Spec.GetTable()) > 0 && !p.Tainted
}

// pipelineWithTable returns the requested pipeline if it has a table that the viewer may see.
func (pg *pipelinePages) pipelineWithTable(ctx context.Context, q *pageRequest) (*readmodel.Pipeline, error) {
	p, err := pg.pipelineWithContent(ctx, q)
	if err == nil && !pg.hasTable(p) {
		err = errNotFound
	}
	return p, err
}

func (pg *pipelinePages) showTable(ctx context.Context, q *pageRequest) (any, error) {
	p, err := pg.pipelineWithTable(ctx, q)
	if err != nil {
		return nil, err
	}
	v := &taskTableView{
		Name:        pipelineName(&p.PipelineRow),
		Pipeline:    linkPipeline(p.ID),
		Provisional: p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED,
		Rows:        table{Caption: "Tasks"},
	}
	return v, pg.withTable(ctx, p.ID, func(s tasktable.Snapshot) error { return v.fill(q, s) })
}

var errPageFull = errors.New("the page is full")

// fill adds the rows of the requested page.
func (v *taskTableView) fill(q *pageRequest, s tasktable.Snapshot) error {
	first, err := strconv.Atoi(cmp.Or(q.Query.Get("after"), "0"))
	if err != nil || first < 0 || first >= s.Tasks.Len {
		return errNotFound
	}
	end := first
	for size := uint64(0); end < min(s.Tasks.Len, first+tablePageTasks) && size < tablePageBytes; end++ {
		size += s.OutputBytes(end)
	}
	next := ""
	if end < s.Tasks.Len {
		next = strconv.Itoa(end)
	}
	v.Pager = newPager(q, next)
	v.Range = fmt.Sprintf("Tasks %s to %s of %s", formatCount(first+1), formatCount(end), formatCount(s.Tasks.Len))
	part := s.Table
	part.Tasks.Len = end - first
	part.Tasks.Values = func(task int) ([]string, error) { return s.Tasks.Values(first + task) }
	err = part.Rows(func(task int) (tasktable.Outcome, error) { return s.Outcome(first + task) }, v.add)
	if errors.Is(err, errPageFull) {
		v.Shortened = true
		return nil
	}
	return err
}

// add adds the header, or else a row.
func (v *taskTableView) add(texts []string) error {
	if len(v.Rows.Rows) == tablePageRows {
		return errPageFull
	}
	v.Shortened = len(texts) > tablePageColumns
	var cells []cell
	for _, text := range texts[:min(len(texts), tablePageColumns)] {
		cells = append(cells, textCell(strings.Clone(phrase.Clip(text, maxCell))))
	}
	if v.Rows.Columns != nil {
		v.Rows.add("", cells...)
		return nil
	}
	for _, c := range cells {
		v.Rows.Columns = append(v.Rows.Columns, column{Title: c.Text})
	}
	return nil
}

func (pg *pipelinePages) downloadTable(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	p, err := pg.pipelineWithTable(r.Context(), q)
	if err != nil {
		return err
	}
	format := tasktable.FormatOf("." + q.Path["format"])
	if format == "" {
		return errNotFound
	}
	return pg.withTable(r.Context(), p.ID, func(s tasktable.Snapshot) error {
		setUntrustedContentHeaders(w.Header())
		w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="pipeline-%s.%s"`, p.ID, format))
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(tableTimeout)) // Not every connection has deadlines.
		s.Format = format
		if _, err := s.Write(w, s.Outcome); err != nil {
			pg.logger.Warn("cannot send the table of a pipeline", "pipeline", p.ID, "error", err)
			panic(http.ErrAbortHandler) // The response may have started, and must not look complete.
		}
		return nil
	})
}
