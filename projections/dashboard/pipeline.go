package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// gridPageSize is the number of chunks that one page of the grid shows.
const gridPageSize = 500

type pipelineView struct {
	Waiting string // why a running pipeline waits, if that is known
	Table   string // link to the table of a sweep

	ID                string
	Name              string
	State             badge
	Summary           string
	Properties        []property
	Checks            checksPanel
	Cancel            *form
	Delete            *form
	Deleted           string // when and by whom the content was deleted
	Image             string // link to the output image
	Width             int
	Height            int
	TileProgress      string // how many tiles of the image are complete
	UnavailableReason string // why no output is shown
	Output            string // link to the download
	Stages            []stageRow
	Grid              chunkGrid
	Failed            failedChunkList
	Partial           bool // whether the pipeline has stopped and offers its verified outputs
	Resumable         bool
	NotResumable      string // why a pipeline that has stopped cannot be resumed
	Jobs              string
	Stream            string
	LongChunks        table
	SegmentWarning    string
}

// PageTitle returns the pipeline's name.
func (v *pipelineView) PageTitle() string { return v.Name }

type stageRow struct {
	Stage     uint32
	Name      string
	Href      string
	Selected  bool
	Module    cell
	Feed      string
	Progress  progress
	Failed    string
	Started   time.Time
	Completed time.Time
	Took      string
}

// chunkGrid shows one page of a stage's chunks, as one square per chunk.
type chunkGrid struct {
	Stage  string
	Range  string
	Chunks []chunkSquare
	Counts []badge // legend, with the number of chunks in each state
	Prev   string
	Next   string
	Empty  string
}

type chunkSquare struct {
	Key   uint32
	Href  string
	Tone  tone
	Title string
}

func (pg *pipelinePages) visiblePipeline(ctx context.Context, q *pageRequest) (*readmodel.Pipeline, error) {
	id := q.Path["id"]
	if err := events.CheckEntityID(id); err != nil {
		return nil, err
	}
	p, err := pg.model.Pipeline(ctx, id)
	if err != nil {
		return nil, err
	}
	if !q.Viewer.Sees(p.Tenant) {
		return nil, errNotFound
	}
	return p, nil
}

func (pg *pipelinePages) show(ctx context.Context, q *pageRequest) (any, error) {
	p, err := pg.visiblePipeline(ctx, q)
	if err != nil {
		return nil, err
	}
	v := &pipelineView{
		ID: p.ID, Name: pipelineName(&p.PipelineRow), State: pipelineBadge(&p.PipelineRow), Summary: pipelineSummary(p),
		Properties: pipelineProperties(p, q.Now), Jobs: withQuery(linkJobs(), "pipeline", p.ID), Checks: newChecksPanel(p, q.Viewer),
	}
	if q.Viewer.Staff() {
		v.Stream = linkStream(actors.PipelineAddress(p.ID).Stream())
	}
	if v.Deleted, err = pg.log.deletedNotice(ctx, actors.PipelineAddress(p.ID)); err != nil {
		return nil, err
	}
	if v.UnavailableReason = v.Deleted; v.Deleted == "" {
		v.addNextSteps(p)
		if p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
			v.Waiting = sentence(sanitize(pg.whyWaiting(ctx, p)))
		}
		v.Delete = deleteForm("pipeline", p.ID, v.Cancel != nil)
		pg.addOutput(ctx, q, p, v)
	}
	pg.addLaterFindings(ctx, p, v)
	stage := selectedStage(q, p)
	for i := range p.Progress {
		line := newStageRow(q, p, i, stage)
		line.Module = pg.modules.cell(ctx, p.Progress[i].Module)
		v.Stages = append(v.Stages, line)
	}
	if v.Grid, err = pg.grid(ctx, q, p, stage); err != nil {
		return nil, err
	}
	v.Failed = pg.failedChunks(ctx, q, p)
	return v, pg.addLongChunks(ctx, q, p, v)
}

// addNextSteps offers the cancellation of a running pipeline, and says what can still be done with one
// that has failed or was cancelled.
func (v *pipelineView) addNextSteps(p *readmodel.Pipeline) {
	refusal := p.CheckResumable()
	switch p.State {
	case operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
		afterwards := "and it can be resumed."
		if p.MoreChunks { // The dialog is not refreshed when the rest of the input arrives.
			afterwards = "but it can be resumed only if its input is complete by then."
		} else if refusal != nil {
			afterwards = "but it cannot be resumed."
		}
		v.Cancel = &form{
			Action: linkPipeline(p.ID) + "/cancel", Button: "Cancel", Danger: true, Reason: true, Back: linkPipeline(p.ID),
			Confirm: "The pipeline and its open jobs are cancelled. Its verified outputs are kept, " + afterwards,
		}
	case operatorv1.PipelineState_PIPELINE_STATE_FAILED, operatorv1.PipelineState_PIPELINE_STATE_CANCELLED:
		v.Partial, v.Resumable = !p.Tainted, refusal == nil
		if refusal != nil {
			v.NotResumable = "The " + refusal.Error() + "."
		}
	}
}

func pipelineProperties(p *readmodel.Pipeline, now time.Time) []property {
	props := []property{
		{"Submitted", timeCell(p.Submitted)},
		{"Took", textCell(pipelineElapsed(&p.PipelineRow, now))},
		{"Tenant", linkCell(p.Tenant, withQuery(linkPipelines(), "tenant", p.Tenant))},
		{"Stages", countCell(p.Stages)},
		{"Failed chunks", countCell(p.Failed).withDetail(fmt.Sprintf("%d tolerated", p.Spec.GetMaxFailures()))},
	}
	if p.Ended.IsZero() {
		props[1] = property{"Running for", durationCell(max(0, now.Sub(p.Submitted)).Truncate(time.Second)).withDetail(timeRemaining(&p.PipelineRow, now))}
	}
	if name := p.Spec.GetPool(); name != "" {
		props = append(props, property{"Pool", textCell(name)})
	}
	if p.Reused > 0 {
		props = append(props, property{"Reused chunks", countCell(p.Reused).withDetail("took an earlier verdict")})
	}
	if p.OutputBytes > 0 {
		props = append(props, property{"Output", bytesCell(p.OutputBytes)})
	}
	return props
}

// selectedStage returns the stage whose chunks are shown: the one in the URL, or else the current
// one.
func selectedStage(q *pageRequest, p *readmodel.Pipeline) uint32 {
	if n, err := strconv.ParseUint(q.Query.Get("stage"), 10, 32); err == nil && n < uint64(len(p.Progress)) {
		return uint32(n)
	}
	return min(p.Stage, uint32(max(0, len(p.Progress)-1)))
}

func newStageRow(q *pageRequest, p *readmodel.Pipeline, i int, shown uint32) stageRow {
	s := p.Progress[i]
	l := stageRow{
		Stage: s.Stage, Name: phrase.Clip(sanitize(s.Name), 60), Href: q.urlWith("stage", strconv.Itoa(int(s.Stage)), "chunk", ""), Selected: s.Stage == shown,
		Progress: newProgress(s.Chunks, s.Settled, s.Failed),
		Failed:   formatCount(s.Failed), Started: s.Started, Completed: s.Completed, Feed: "the submitted chunks", Took: "–",
	}
	if l.Name == "" {
		l.Name = fmt.Sprintf("stage %d", s.Stage+1)
	}
	level := 1
	for level <= i && p.Progress[i-level].Repeats {
		level++
	}
	if s.Name != "" && (s.Repeats || level > 1) {
		l.Name += fmt.Sprintf(", level %d", level)
	}
	switch feed := s.Spec.GetFeed(); {
	case i == 0:
	case feed == eventv1.StageFeed_STAGE_FEED_GATHER:
		l.Feed = "the outputs of the previous stage, concatenated and split again"
	case feed == eventv1.StageFeed_STAGE_FEED_REDUCE:
		l.Feed = "the outputs of the previous stage, concatenated in groups"
	default:
		l.Feed = "each chunk of the previous stage"
	}
	if !s.Started.IsZero() && !s.Completed.IsZero() {
		l.Took = formatDuration(s.Completed.Sub(s.Started))
	}
	return l
}

// addOutput adds the output's download link and image to v, or the reason why they are unavailable.
func (pg *pipelinePages) addOutput(ctx context.Context, q *pageRequest, p *readmodel.Pipeline, v *pipelineView) {
	switch {
	case !q.Viewer.seesContent():
		v.UnavailableReason = "Your role does not allow viewing inputs and outputs."
		return
	case pg.content.blobs == nil:
		v.UnavailableReason = "This process has no blob store."
		return
	}
	if p.State == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		v.Output = linkPipeline(p.ID) + "/output"
	}
	if pg.hasTable(p) {
		v.Table = linkPipeline(p.ID) + "/table"
	}
	stage, ok := lastTiledStage(p)
	if !ok {
		return
	}
	stageImg, err := pg.tiles.prepare(ctx, p.ID, stage)
	if err != nil {
		v.UnavailableReason = "The image cannot be assembled, because its inputs are missing or are not tiles."
		return
	}
	size := stageImg.canvas.Rect.Max
	done := stage.Settled - min(stage.Failed, stage.Settled)
	// An open page loads the image again only if its URL changes. A correction leaves the number of
	// tiles as it is, but a pipeline that has completed then completes again.
	v.Image = fmt.Sprintf("%s/picture.png?ended=%d&tiles=%d", linkPipeline(p.ID), max(0, p.Ended.UnixMicro()), done)
	v.Width, v.Height = size.X, size.Y
	v.TileProgress = fmt.Sprintf("%s of %s, each verified", formatCount(done), phrase.Count(int(stage.Chunks), "tile"))
}

func (pg *pipelinePages) grid(ctx context.Context, q *pageRequest, p *readmodel.Pipeline, stage uint32) (chunkGrid, error) {
	var g chunkGrid
	if int(stage) >= len(p.Progress) || p.Progress[stage].Chunks == 0 {
		g.Empty = "This stage has not been split into chunks yet. It is waiting for the previous stage."
		return g, nil
	}
	total := p.Progress[stage].Chunks
	g.Stage = fmt.Sprintf("stage %d", stage+1)
	from := uint32(0)
	if n, err := strconv.ParseUint(q.Query.Get("chunk"), 10, 32); err == nil && n < uint64(total) {
		from = uint32(n) / gridPageSize * gridPageSize
	}
	chunks, err := pg.model.Chunks(ctx, p.ID, stage, from, gridPageSize)
	if err != nil {
		return g, err
	}
	to := from + uint32(len(chunks))
	if total > gridPageSize {
		g.Range = fmt.Sprintf("%s to %s of %s", formatCount(from), formatCount(max(to, 1)-1), formatCount(total))
	}
	if from > 0 {
		g.Prev = q.urlWith("chunk", strconv.Itoa(int(from-min(from, gridPageSize))))
	}
	if to < total {
		g.Next = q.urlWith("chunk", strconv.Itoa(int(to)))
	}
	counts := map[badge]int{}
	for _, c := range chunks {
		b := badge{toneWaiting, "Waiting"}
		if c.Reused && c.Output != nil {
			b = badge{toneVerified, "Reused"}
		} else if c.State != operatorv1.JobState_JOB_STATE_UNSPECIFIED {
			b = jobBadge(c.State)
		}
		counts[b]++
		g.Chunks = append(g.Chunks, chunkSquare{c.Chunk, linkJob(c.Job), b.Tone, fmt.Sprintf("chunk %d: %s", c.Chunk, b.Text)})
	}
	for _, s := range append(allJobStates(), jobStateRow{text: "Reused", tone: toneVerified}, jobStateRow{text: "Waiting", tone: toneWaiting}) {
		if n := counts[badge{s.tone, s.text}]; n > 0 {
			g.Counts = append(g.Counts, badge{s.tone, fmt.Sprintf("%s %s", s.text, formatCount(n))})
		}
	}
	return g, nil
}

// pipelineWithContent returns the requested pipeline if the viewer may see its inputs and outputs.
func (pg *pipelinePages) pipelineWithContent(ctx context.Context, q *pageRequest) (*readmodel.Pipeline, error) {
	p, err := pg.visiblePipeline(ctx, q)
	if err == nil && !q.Viewer.seesContent() {
		err = errForbidden
	}
	if err == nil {
		err = pg.log.refuseDeleted(ctx, actors.PipelineAddress(p.ID))
	}
	return p, err
}

func (pg *pipelinePages) serveImage(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	p, err := pg.pipelineWithContent(r.Context(), q)
	if err != nil {
		return err
	}
	stage, ok := lastTiledStage(p)
	if !ok {
		return errNotFound
	}
	data, err := pg.tiles.render(r.Context(), p.ID, stage)
	if err != nil {
		return err
	}
	return sendPNG(w, data)
}

// downloadOutput sends the concatenated outputs of the last stage in chunk order. It skips chunks
// that failed within the pipeline's tolerance.
func (pg *pipelinePages) downloadOutput(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	p, err := pg.pipelineWithContent(r.Context(), q)
	if err != nil {
		return err
	}
	if p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED || len(p.Progress) == 0 || pg.content.blobs == nil {
		return errNotFound
	}
	last := p.Progress[len(p.Progress)-1]
	setUntrustedContentHeaders(w.Header())
	w.Header().Set("Content-Disposition", `attachment; filename="pipeline-`+p.ID+`.out"`)
	begun := false
	for from := uint32(0); from < last.Chunks; from += readmodel.MaxPage {
		chunks, err := pg.model.Chunks(r.Context(), p.ID, last.Stage, from, readmodel.MaxPage)
		for _, c := range chunks {
			if err == nil && c.State == operatorv1.JobState_JOB_STATE_UNSPECIFIED {
				err = fmt.Errorf("%w: the read model no longer has the job of chunk %d", errNotFound, c.Chunk)
			}
			if err == nil && c.Output != nil {
				err = pg.content.copyBlob(w, r, c.Output)
				begun = true
			}
		}
		if err != nil && !begun {
			return err
		}
		if err != nil { // the response has started; abort it so that it does not look complete
			panic(http.ErrAbortHandler)
		}
	}
	return nil
}

func (pg *pipelinePages) cancel(ctx context.Context, q *pageRequest) (done, to string, err error) {
	if pg.actions == nil {
		return "", "", errReadOnly
	}
	reason, err := q.reason()
	if err != nil {
		return "", "", err
	}
	p, err := pg.visiblePipeline(ctx, q)
	if err != nil {
		return "", "", err
	}
	if err := pg.actions.CancelPipeline(ctx, q.Viewer.Name, p.ID, reason); err != nil {
		return "", "", err
	}
	return "Pipeline " + shortID(p.ID) + " was cancelled.", linkPipeline(p.ID), nil
}
