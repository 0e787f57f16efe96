package dashboard

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// submitPages serves the form that submits a job or a pipeline.
type submitPages struct {
	model     *readmodel.Model
	runner    Runner
	log       Log
	modules   *moduleCatalog
	maxUpload int64   // in bytes
	actions   Actions // nil if the dashboard is read-only
}

func (pg *submitPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "submit", route: "/submit", title: "Submit work", nav: "pipelines", view: pg.showForm},
		},
		actions: []action{
			{route: "/submit", roles: access.Submitters, upload: true, do: pg.submit},
		},
	}
}

const (
	maxFormModule    = 1 << 20
	maxFormChunks    = 2000 // each chunk is stored separately while the browser waits
	maxModuleOptions = 200  // modules listed in the form
	defaultFuel      = 1_000_000_000
)

// formFields lists the fields of the submit form whose values are restored after a rejected
// submission.
var formFields = []string{"module", "name", "chunk", "fuel", "tier", "failures", "tenant", "pool"}

type submitView struct {
	Modules   []option
	Tiers     []option
	Value     map[string]string
	Tenant    bool // whether to ask for the tenant, because the viewer does not have exactly one
	MaxUpload string
}

type option struct {
	Value, Text string
	Selected    bool
}

func (pg *submitPages) showForm(ctx context.Context, q *pageRequest) (any, error) {
	if pg.actions == nil {
		return nil, errReadOnly
	}
	if !q.Viewer.mayAct(access.Submitters) {
		return nil, errForbidden
	}
	v := &submitView{
		Value:     map[string]string{"fuel": strconv.Itoa(defaultFuel), "failures": "0"},
		Tenant:    len(q.Viewer.Tenants) != 1,
		MaxUpload: formatBytes(uint64(pg.maxUpload)),
	}
	for _, name := range formFields {
		if s := q.Query.Get(name); s != "" {
			v.Value[name] = phrase.Clip(sanitize(s), 128)
		}
	}
	rows, _, err := pg.modules.visible(ctx, q.Viewer, readmodel.Page{Limit: maxModuleOptions})
	if err != nil {
		return nil, err
	}
	chosen := v.Value["module"]
	for _, m := range rows {
		if m.Admitted == nil {
			continue
		}
		o := option{Value: hex.EncodeToString(m.Admitted.GetName())}
		o.Text = shortID(o.Value)
		if pg.modules.nameOf(ctx, m.Admitted.GetName()) != "" {
			o.Text = pg.modules.nameOf(ctx, m.Admitted.GetName()) + " · " + o.Text
		}
		o.Selected = o.Value == chosen
		v.Modules = append(v.Modules, o)
	}
	v.Tiers = []option{{Value: "", Text: "server default", Selected: false}}
	for _, t := range []string{"1", "2", "3"} {
		v.Tiers = append(v.Tiers, option{Value: t, Text: "tier " + t + " or better", Selected: v.Value["tier"] == t})
	}
	return v, nil
}

func formErrorf(format string, args ...any) error {
	return &Refusal{Code: "FORM", Text: fmt.Sprintf(format, args...)}
}

// submit submits an uploaded file as a job or pipeline. Actions.Submit applies the remaining
// validation, as for any other client.
func (pg *submitPages) submit(ctx context.Context, q *pageRequest) (done, to string, err error) {
	if pg.actions == nil {
		return "", "", errReadOnly
	}
	kept := make([]string, 0, 2*len(formFields))
	for _, name := range formFields {
		kept = append(kept, name, phrase.Clip(q.Form.Get(name), 128))
	}
	back := withQuery("/submit", kept...)
	w, err := parseWork(q)
	if err != nil {
		return "", back, err
	}
	job, pipeline, err := pg.actions.Submit(ctx, q.Viewer.Name, w)
	if err != nil {
		return "", back, err
	}
	pg.catchUp(ctx)
	if pipeline == "" {
		return "Job " + shortID(job) + " was submitted.", linkJob(job), nil
	}
	return fmt.Sprintf("Pipeline %s was submitted with %s.",
		shortID(pipeline), phrase.Count(len(w.Chunks), "chunk")), linkPipeline(pipeline), nil
}

// catchUp waits briefly for the read model to reach the head of the log, so that the next page can
// show the new job or pipeline.
func (pg *submitPages) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if head, err := pg.log.Head(ctx); err == nil {
		_ = pg.runner.WaitFor(ctx, pg.model.Name(), head) // on a timeout, the not-found page explains the lag
	}
}

// parseWork parses the submit form and splits the input into chunks.
func parseWork(q *pageRequest) (w Work, err error) {
	w.Fuel = defaultFuel
	w.Name, w.Tenant = strings.TrimSpace(q.Form.Get("name")), strings.TrimSpace(q.Form.Get("tenant"))
	w.Pool = strings.TrimSpace(q.Form.Get("pool"))
	var name string
	w.Upload, name, err = q.file("upload", maxFormModule)
	if err != nil {
		return w, err
	}
	chosen := q.Form.Get("module")
	switch {
	case len(w.Upload) > 0 && chosen != "":
		return w, formErrorf("Choose a module or upload one, but not both.")
	case len(w.Upload) == 0:
		w.Module, err = hex.DecodeString(chosen)
		if err != nil || len(w.Module) != 32 {
			return w, formErrorf("Choose a module or upload one.")
		}
	case w.Name == "":
		w.Name = name
	}
	input, name, err := q.file("input", q.maxUpload)
	if err != nil {
		return w, err
	}
	if len(input) == 0 {
		return w, formErrorf("Choose an input file that is not empty.")
	}
	if w.Name == "" {
		w.Name = name
	}
	var chunk, tier, failures uint64
	for _, n := range []struct {
		field, label string
		bits         int
		to           *uint64
	}{
		{field: "chunk", label: "chunk size", bits: 63, to: &chunk},
		{field: "fuel", label: "fuel", bits: 64, to: &w.Fuel},
		{field: "tier", label: "tier", bits: 32, to: &tier},
		{field: "failures", label: "number of failed chunks", bits: 32, to: &failures},
	} {
		s := strings.TrimSpace(q.Form.Get(n.field))
		if s == "" {
			continue
		}
		*n.to, err = strconv.ParseUint(s, 10, n.bits)
		if err != nil {
			return w, formErrorf("The %s must be a whole number in digits, not %q.", n.label, phrase.Clip(s, 40))
		}
	}
	w.MinTier = uint32(tier)
	w.MaxFailures = uint32(failures)
	if chunk == 0 || chunk > uint64(len(input)) {
		chunk = uint64(len(input))
	}
	if n := (uint64(len(input)) + chunk - 1) / chunk; n > maxFormChunks {
		return w, formErrorf("A chunk size of %s splits this file into %s, but this form accepts at most %s. Use shardy run for more.", formatBytes(chunk), phrase.Count(int(n), "chunk"), formatCount(maxFormChunks))
	}
	for len(input) > 0 {
		n := min(chunk, uint64(len(input)))
		w.Chunks = append(w.Chunks, input[:n])
		input = input[n:]
	}
	return w, nil
}

// file returns the content and name of the file that was uploaded in a form field. It rejects a
// file of more than limit bytes. If the field has no file, it returns nil data and no error.
func (q *pageRequest) file(field string, limit int64) (data []byte, name string, err error) {
	if len(q.Files[field]) == 0 {
		return nil, "", nil
	}
	head := q.Files[field][0]
	if head.Size > limit {
		return nil, "", formErrorf("The size of %s is %s; the limit is %s.",
			phrase.Clip(sanitize(head.Filename), 60), formatBytes(uint64(head.Size)), formatBytes(uint64(limit)))
	}
	f, err := head.Open()
	if err != nil {
		return nil, "", err
	}
	defer f.Close()
	data, err = io.ReadAll(f)
	return data, phrase.Clip(sanitize(head.Filename), 60), err
}
