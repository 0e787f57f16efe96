package dashboard

import (
	"context"
	"encoding/hex"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// searchPages serves the search for IDs.
type searchPages struct {
	model   *readmodel.Model
	log     Log
	modules *moduleCatalog
	ledger  *ledgerReader
}

func (pg *searchPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "search", route: "/search", title: "Search", nav: "none", view: pg.search},
		},
	}
}

const (
	maxSearch         = 200 // in bytes
	maxResultsPerKind = 10
)

// redirect is an error with which a view redirects the browser to a local path.
type redirect string

func (e redirect) Error() string { return "see " + string(e) }

type searchView struct {
	Summary string
	Found   table
}

// search holds the state of one search by ID. A single match redirects to its page, and several
// matches are listed.
type search struct {
	from  *searchPages
	q     *pageRequest
	text  string // the query as typed
	id    string // the query in lower case
	found table
}

func (pg *searchPages) search(ctx context.Context, q *pageRequest) (any, error) {
	s := &search{from: pg, q: q, text: strings.TrimSpace(q.Query.Get("q"))}
	s.id = strings.ToLower(s.text)
	s.found = table{Caption: "Found", Compact: true, Columns: columns("Kind", "ID", "State~")}
	bad := func(title, text string) (any, error) {
		s.found.Empty = emptyState{Title: title, Text: text}
		return &searchView{Found: s.found}, nil
	}
	const hint = "Enter the ID, or an ID prefix, of a job, pipeline, worker, module, event, transaction or block."
	switch {
	case s.text == "":
		return bad("Search for any ID", hint)
	case len(s.text) > maxSearch || strings.Trim(s.id, "0123456789abcdefghijklmnopqrstuvwxyz-_./") != "":
		return bad("Invalid ID", "IDs consist of letters, digits and hyphens. "+hint)
	}
	for _, find := range []func(context.Context) error{s.streams, s.work, s.workers, s.modules, s.ledger, s.events} {
		if err := find(ctx); err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, readmodel.ErrNotFound) &&
			!errors.Is(err, events.ErrNotFound) {
			return nil, err
		}
	}
	switch n := len(s.found.Rows); n {
	case 0:
		return bad("No ID begins with "+phrase.Clip(s.text, 80), hint)
	case 1:
		return nil, redirect(s.found.Rows[0].Key)
	default:
		return &searchView{
			Summary: "IDs that begin with " + s.text + ", at most " + strconv.Itoa(maxResultsPerKind) + " of each kind.",
			Found:   s.found,
		}, nil
	}
}

// add adds a match to the results, unless one with the same link is already there.
func (s *search) add(kind string, id cell, href string, now cell) {
	if slices.ContainsFunc(s.found.Rows, func(r row) bool { return r.Key == href }) {
		return
	}
	id.Href = href
	s.found.add(href, textCell(kind), id, now)
}

// streams finds a stream or one of its events by name, for example job-01k... or worker-9f2c.../3.
func (s *search) streams(ctx context.Context) error {
	stream, rev, one := strings.Cut(s.id, "/")
	entityType, _, ok := strings.Cut(stream, "-")
	if !ok || !s.q.Viewer.Staff() || events.CheckStream(stream) != nil ||
		!slices.Contains(streamPrefixes, entityType+"-") {
		return nil
	}
	span := events.Span{Limit: 1}
	if n, err := strconv.ParseUint(rev, 10, 64); err == nil {
		span.From = n
	} else if one {
		return nil
	}
	for r, err := range logread.Required(s.from.log, stream).Records(ctx, span) {
		if err != nil {
			return err
		}
		if one && r.Rev == span.From {
			s.add("Event", idCell(shortStream(stream)+"/"+rev, ""), linkRecord(stream, r.Rev), textCell(r.Type))
		} else if !one {
			s.add("Event stream", idCell(shortStream(stream), ""), linkStream(stream), emptyCell())
		}
	}
	return nil
}

// work finds jobs and pipelines.
func (s *search) work(ctx context.Context) error {
	jobs, err := s.from.model.FindJobs(ctx, s.id, maxResultsPerKind, func(j *readmodel.JobRow) bool {
		return s.q.Viewer.seesJob(j.Tenant, j.Kind)
	})
	if err != nil {
		return err
	}
	for i := range jobs {
		s.add("Job", idCell(jobs[i].ID, ""), linkJob(jobs[i].ID), jobStateCell(jobs[i].State))
	}
	pipelines, err := s.from.model.FindPipelines(ctx, s.id, maxResultsPerKind, s.q.Viewer.Sees)
	if err != nil {
		return err
	}
	for _, id := range pipelines {
		p, err := s.from.model.Pipeline(ctx, id)
		if err != nil {
			return err
		}
		b := pipelineBadge(&p.PipelineRow)
		s.add("Pipeline", idCell(id, "").withDetail(pipelineName(&p.PipelineRow)), linkPipeline(id), cell{Badge: &b})
	}
	return nil
}

func (s *search) workers(ctx context.Context) error {
	if !s.q.Viewer.Staff() {
		return nil
	}
	rows, _, err := s.from.model.Workers(ctx, readmodel.WorkerQuery{
		Search: s.id,
		Page:   readmodel.Page{Limit: maxResultsPerKind},
	})
	for i := range rows {
		s.add("Worker", hexCell(rows[i].Key, ""), linkWorker(rows[i].Key), workerStatusCell(&rows[i]))
	}
	return err
}

// modules searches the newest admitted modules by name, by hash and by the hash of their original
// bytes.
func (s *search) modules(ctx context.Context) error {
	rows, _, err := s.from.modules.visible(ctx, s.q.Viewer, readmodel.Page{Limit: readmodel.MaxPage})
	n := 0
	for _, m := range rows {
		if m.Admitted == nil || n == maxResultsPerKind {
			continue
		}
		c := s.from.modules.cell(ctx, m.Admitted.GetName())
		if strings.HasPrefix(c.Title, s.id) || strings.HasPrefix(hex.EncodeToString(m.Original), s.id) ||
			!c.Mono && strings.HasPrefix(c.Text, s.id) {
			n++
			s.add("Module", c, c.Href, emptyCell())
		}
	}
	return err
}

// ledger finds blocks by height or hash, and transactions by full ID. An ID prefix is matched only
// against recent transactions.
func (s *search) ledger(ctx context.Context) error {
	l := s.from.ledger.Ledger
	if l == nil {
		return nil
	}
	if height, err := strconv.ParseUint(s.id, 10, 64); err == nil && height <= l.Height() {
		s.add("Block", textCell(formatCount(height)), linkBlock(height), emptyCell())
	}
	if sum, err := hex.DecodeString(s.id); err == nil && len(sum) == 32 {
		b, err := l.GetBlock(ctx, &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Hash{Hash: sum}})
		head := new(ledgerv1.Header)
		if err == nil && proto.Unmarshal(b.GetBlock().GetBlock().GetHeader(), head) == nil {
			s.add("Block", textCell(formatCount(head.GetHeight())), linkBlock(head.GetHeight()), emptyCell())
		}
		t, err := l.GetTransaction(ctx, &operatorv1.GetTransactionRequest{Id: sum})
		if err == nil {
			s.add("Transaction", hexCell(sum, ""), linkTransaction(sum, t.GetTransaction().GetHeight()), emptyCell())
		}
		return nil
	}
	if len(s.id) > 64 || strings.Trim(s.id, "0123456789abcdef") != "" {
		return nil
	}
	all, _, err := s.from.ledger.recentTransactions(ctx, &operatorv1.ListTransactionsRequest{PageSize: 200})
	n := 0
	for _, t := range all {
		if n < maxResultsPerKind && strings.HasPrefix(hex.EncodeToString(t.GetId()), s.id) {
			n++
			s.add("Transaction", hexCell(t.GetId(), ""), linkTransaction(t.GetId(), t.GetHeight()), emptyCell())
		}
	}
	return err
}

// events finds an event by its log position or its ID. Event IDs are not indexed, so only recent
// events are searched for one.
func (s *search) events(ctx context.Context) error {
	if !s.q.Viewer.Staff() {
		return nil
	}
	back, ok := s.from.log.(events.Backward)
	if !ok {
		return nil
	}
	if pos, err := strconv.ParseUint(s.id, 10, 64); err == nil && pos > 0 {
		r, err := s.from.recordAt(ctx, back, events.Position(pos))
		// A log whose positions are byte offsets refuses one that lies inside a record.
		if err != nil && !errors.Is(err, events.ErrInvalid) {
			return err
		}
		if uint64(r.Pos) == pos && !r.IsGap() {
			s.add("Event", cell{Text: "position " + formatCount(pos)}, linkRecord(r.Stream, r.Rev), textCell(r.Type))
		}
	}
	if len(s.id) < 8 || len(s.id) > 36 || strings.Trim(s.id, "0123456789abcdef-") != "" {
		return nil
	}
	seen, n := 0, 0
	for r, err := range back.ReadAllBack(ctx, math.MaxUint64, events.Filter{}) {
		if err != nil {
			return err
		}
		seen++
		if seen > maxEventsScanned || n == maxResultsPerKind {
			break
		}
		if strings.HasPrefix(r.ID.String(), s.id) && !r.IsGap() {
			n++
			s.add("Event", idCell(r.ID.String(), ""), linkRecord(r.Stream, r.Rev), textCell(r.Type))
		}
	}
	return nil
}

// recordAt returns the first record at or after a position, or the zero Record. A read begins after a
// position, and only the log can tell which one precedes pos.
func (pg *searchPages) recordAt(ctx context.Context, back events.Backward, pos events.Position) (events.Record, error) {
	if head, err := pg.log.Head(ctx); err != nil || pos > head {
		return events.Record{}, err
	}
	previous, err := firstRecord(back.ReadAllBack(ctx, pos, events.Filter{}))
	if err != nil {
		return events.Record{}, err
	}
	return firstRecord(pg.log.ReadAll(ctx, previous.Pos, events.Filter{}))
}

// firstRecord returns the first record of a read, or the zero Record if it has none.
func firstRecord(read recordSeq) (events.Record, error) {
	for r, err := range read {
		return r, err
	}
	return events.Record{}, nil
}
