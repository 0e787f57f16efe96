package dashboard

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

type jobView struct {
	ID                string
	State             badge
	Dead              string // link to the dead-letter page, if the job is dead-lettered
	Properties        []property
	Cancel            *form
	Delete            *form
	Deleted           string // when and by whom the content was deleted
	Ballot            ballot
	Checks            []richText
	Timeline          timeline
	Attempts          table
	WaitReasons       []string
	Result            *preview
	UnavailableReason string // why Result is nil
	History           history
	Labels            []property
	Segments          *table // replaces the votes and the timeline
	SegmentWarning    string
	Reports           []reportView
}

// PageTitle returns a title with the job's ID.
func (v *jobView) PageTitle() string { return "Job " + shortID(v.ID) }

// visibleJob returns the job that the request's path names. It returns errNotFound if the viewer
// may not see the job.
func visibleJob(ctx context.Context, model *readmodel.Model, q *pageRequest) (*readmodel.Job, error) {
	id := q.Path["id"]
	if err := events.CheckEntityID(id); err != nil {
		return nil, err
	}
	j, err := model.Job(ctx, id)
	if err != nil {
		return nil, err
	}
	if !q.Viewer.seesJob(j.Tenant, j.Kind) {
		return nil, errNotFound
	}
	return j, nil
}

func (pg *jobPages) show(ctx context.Context, q *pageRequest) (any, error) {
	j, err := visibleJob(ctx, pg.model, q)
	if err != nil {
		return nil, err
	}
	var reports []*operatorv1.TaskReport
	if j.State == operatorv1.JobState_JOB_STATE_OPEN {
		reports = pg.reports.find(ctx, &operatorv1.GetTaskReportsRequest{Job: j.ID})
		longchunk.AddReports(j.Progress, reports)
	}
	staff, hidden := q.Viewer.Staff(), !secrecy.Ends(j.State) || !q.Viewer.seesContent()
	v := &jobView{
		ID: j.ID, State: jobBadge(j.State), Properties: jobProperties(ctx, pg.modules, j, q), Labels: labelProperties(j.Spec),
		Ballot: newBallot(j, staff, hidden), Timeline: newTimeline(j, q.Now), Attempts: attemptsTable(j, staff),
		Reports: newReportViews(q.Viewer, reports),
	}
	for i := range v.Ballot.Groups {
		g := &v.Ballot.Groups[i]
		for k := range g.Results {
			if key, err := hex.DecodeString(g.Results[k].Full); err == nil && g.Standing.Text == contradictedText {
				g.Results[k].Ban = banForm(pg.actions, q, key, fmt.Sprintf("its result for slot %d of job %s was contradicted", g.Results[k].Slot, j.ID))
			}
		}
	}
	switch j.State {
	case operatorv1.JobState_JOB_STATE_OPEN:
		v.Cancel = &form{
			Action: linkJob(j.ID) + "/cancel", Button: "Cancel", Danger: true, Reason: true, Back: linkJob(j.ID),
			Confirm: "The job is cancelled permanently, and its workers are told to stop.",
		}
		v.WaitReasons = pg.explainJob.explain(ctx, awaitedJob(j))
	case operatorv1.JobState_JOB_STATE_DEAD_LETTERED:
		v.Dead = linkDeadLetter(j.ID)
	}
	if by := pg.log.replacedBy(ctx, j); by != "" {
		v.Properties = append(v.Properties, property{"Replaced by", idCell(by, jobSpan(by).Href).withDetail("an edited copy of this job")})
	}
	if f := pg.ledger.settlementProperty(ctx, j); f != nil {
		v.Properties = append(v.Properties, *f)
	}
	if v.Deleted, err = pg.log.deletedNotice(ctx, actors.JobAddress(j.ID)); err != nil {
		return nil, err
	}
	if v.UnavailableReason = v.Deleted; v.Deleted == "" {
		v.Result, v.UnavailableReason = pg.outputPreview(ctx, q, j)
		if j.Pipeline == "" && j.Tenant != "" {
			v.Delete = deleteForm("job", j.ID, v.Cancel != nil)
		}
	}
	if err := pg.addSegments(ctx, j, v); err != nil {
		return nil, err
	}
	v.Checks, err = pg.checkNotes(ctx, j)
	if err != nil {
		return nil, err
	}
	v.History, err = pg.log.jobHistory(ctx, q, j)
	return v, err
}

// An explainer is Deps.Explain, and may be nil.
type explainer func(ctx context.Context, job string) ([]string, error)

// explain asks the host why the job is waiting. It returns nil if the host fails or is too slow.
func (ask explainer) explain(ctx context.Context, id string) []string {
	if ask == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	lines, err := ask(ctx, id)
	if err != nil {
		return nil
	}
	if len(lines) > 32 {
		lines = append(lines[:32:32], fmt.Sprintf("and %d more", len(lines)-32))
	}
	for i := range lines {
		lines[i] = phrase.Clip(sanitize(lines[i]), 400)
	}
	return lines
}

func jobProperties(ctx context.Context, modules *moduleCatalog, j *readmodel.Job, q *pageRequest) []property {
	spec := j.Spec
	props := []property{
		{"Submitted", timeCell(j.Submitted)},
		elapsedProperty(j, q.Now),
		{"Kind", textCell(phrase.Of(j.Kind))},
		{"Tenant", linkCell(j.Tenant, withQuery(linkJobs(), "tenant", j.Tenant))},
		{"Module", modules.cell(ctx, j.Module)},
		{"Input", bytesCell(spec.GetInput().GetSize())},
	}
	props = withPool(props, spec.GetPool(), q.Viewer)
	if j.Pipeline != "" {
		props = append(props, property{"Pipeline", idCell(j.Pipeline, linkPipeline(j.Pipeline)).withDetail(fmt.Sprintf("chunk %d of stage %d", j.Chunk, j.Stage+1))})
	}
	if v := j.Verdict; v != nil {
		props = append(props, property{"Output", bytesCell(v.GetOutput().GetSize())},
			property{"Fuel", countCell(v.Fuel).withDetail("of " + formatCount(spec.GetFuelLimit()))})
	} else {
		props = append(props, property{"Fuel limit", countCell(spec.GetFuelLimit())})
	}
	props = append(props, property{"Workers", textCell(fmt.Sprintf("tier %d", max(1, j.MinTier))).withDetail(fmt.Sprintf("priority %d", j.Priority))})
	if p := j.Progress; j.SegmentJobs != nil {
		props = append(props, property{"Computed", computedCell(p)}, property{"Segments", countCell(p.GetSegments())},
			property{"State size", bytesCell(p.GetStateBytes())})
	} else {
		props = append(props,
			property{"Results", textCell(fmt.Sprintf("%d of %d", j.Returned, j.Slots)).withDetail(fmt.Sprintf("round %d, wave %d", j.Round, j.Wave))},
			property{"Attempts", textCell(fmt.Sprintf("%d, at most %d per slot", j.Attempts, j.Policy.GetMaxAttempts()))})
	}
	if r := spec.GetReplaces(); r != "" {
		props = append(props, property{"Replaces", idCell(r, jobSpan(r).Href).withDetail("a dead letter that was edited")})
	}
	return props
}

func elapsedProperty(j *readmodel.Job, now time.Time) property {
	if j.Decided.IsZero() {
		return property{"Open for", durationCell(max(0, now.Sub(j.Submitted)).Truncate(time.Second))}
	}
	c := durationCell(j.Decided.Sub(j.Submitted))
	c.Title = formatTime(j.Decided)
	return property{"Took", c}
}

func labelProperties(spec *eventv1.JobSpec) []property {
	var props []property
	for _, l := range spec.GetLabels() {
		props = append(props, property{phrase.Clip(sanitize(l.GetKey()), 64), textCell(l.GetValue())})
	}
	return props
}

// outputPreview returns a preview of the job's verified output, or else the reason why none is
// shown.
func (pg *jobPages) outputPreview(ctx context.Context, q *pageRequest, j *readmodel.Job) (*preview, string) {
	switch {
	case j.SegmentOf != "":
		return nil, "A segment returns the program's state. The job of its chunk has the result."
	case j.State == operatorv1.JobState_JOB_STATE_OPEN:
		return nil, "Outputs stay hidden until the job is decided, because another worker could copy them."
	case j.Verdict == nil || j.State != operatorv1.JobState_JOB_STATE_VERIFIED:
		return nil, "There is no verified output."
	case !q.Viewer.seesContent():
		return nil, "Your role does not allow viewing inputs and outputs."
	}
	p := pg.content.preview(ctx, "output", j.Verdict.Output, j.Spec.GetOutput(), linkJob(j.ID)+"/output")
	if img, ok := pg.content.drawTile(ctx, j.Spec, j.Verdict.Output); ok {
		p = preview{
			Name: p.Name, Hash: p.Hash, Size: p.Size, Download: p.Download, Image: linkJob(j.ID) + "/output.png",
			Width: img.Rect.Dx(), Height: img.Rect.Dy(), Note: "A tile of the pipeline's image.",
		}
	}
	return &p, ""
}

// verifiedJob returns the requested job if it is verified and the viewer may see its output.
func (pg *jobPages) verifiedJob(r *http.Request, q *pageRequest) (*readmodel.Job, error) {
	j, err := visibleJob(r.Context(), pg.model, q)
	if err != nil {
		return nil, err
	}
	if !q.Viewer.seesContent() {
		return nil, errForbidden
	}
	if j.State != operatorv1.JobState_JOB_STATE_VERIFIED || j.Verdict == nil || j.SegmentOf != "" {
		return nil, errNotFound
	}
	return j, pg.log.refuseDeleted(r.Context(), actors.JobAddress(j.ID))
}

func (pg *jobPages) downloadOutput(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	j, err := pg.verifiedJob(r, q)
	if err != nil {
		return err
	}
	return pg.content.sendBlob(w, r, j.Verdict.Output, "job-"+j.ID+".out")
}

func (pg *jobPages) outputImage(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	j, err := pg.verifiedJob(r, q)
	if err != nil {
		return err
	}
	if img, ok := pg.content.drawTile(r.Context(), j.Spec, j.Verdict.Output); ok {
		data, err := encodePNG(img)
		if err != nil {
			return err
		}
		return sendPNG(w, data)
	}
	return pg.content.sendImage(w, r, j.Verdict.Output)
}

// jobWithContent returns the requested job if the viewer may see its input. A ringer's input needs
// no extra protection, because it is copied from a client's job.
func (pg *jobPages) jobWithContent(r *http.Request, q *pageRequest) (*readmodel.Job, error) {
	j, err := visibleJob(r.Context(), pg.model, q)
	if err == nil && !q.Viewer.seesContent() {
		err = errForbidden
	}
	if err == nil {
		err = pg.log.refuseDeleted(r.Context(), actors.JobAddress(j.ID))
	}
	return j, err
}

func (pg *jobPages) downloadInput(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	j, err := pg.jobWithContent(r, q)
	if err != nil {
		return err
	}
	return pg.content.sendBlob(w, r, j.Spec.GetInput(), "job-"+j.ID+".in")
}

func (pg *jobPages) inputImage(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	j, err := pg.jobWithContent(r, q)
	if err != nil {
		return err
	}
	return pg.content.sendImage(w, r, j.Spec.GetInput())
}

func (pg *jobPages) cancel(ctx context.Context, q *pageRequest) (done, to string, err error) {
	if pg.actions == nil {
		return "", "", errReadOnly
	}
	reason, err := q.reason()
	if err != nil {
		return "", "", err
	}
	j, err := visibleJob(ctx, pg.model, q)
	if err != nil {
		return "", "", err
	}
	if err := pg.actions.CancelJob(ctx, q.Viewer.Name, j.ID, reason); err != nil {
		return "", "", err
	}
	return "Job " + shortID(j.ID) + " was cancelled.", linkJob(j.ID), nil
}
