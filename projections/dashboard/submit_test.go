package dashboard

import (
	"bytes"
	"encoding/hex"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// upload posts a multipart form. A field whose name starts with @ is sent as a file.
func (s *fixture) upload(path string, pairs ...string) response {
	s.t.Helper()
	var b bytes.Buffer
	m := multipart.NewWriter(&b)
	for i := 0; i+1 < len(pairs); i += 2 {
		var part io.Writer
		var err error
		if name, ok := strings.CutPrefix(pairs[i], "@"); ok {
			part, err = m.CreateFormFile(name, name+".bin")
		} else {
			part, err = m.CreateFormField(pairs[i])
		}
		if err == nil {
			_, err = io.WriteString(part, pairs[i+1])
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	m.Close()
	r, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.server.URL+path, &b)
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header.Set("Content-Type", m.FormDataContentType())
	res, err := s.client.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return response{res.StatusCode, res.Header, res.Request.URL.RequestURI(), string(body)}
}

// A client submits a job and a pipeline with the form. Invalid input is explained on the form's
// page.
func TestSubmitFromThePage(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	did := &fakeActions{}
	s := newFixture(t, func(d *Deps) {
		d.Actions, d.Limits.UploadBytes = did, 1000
		d.Access = tokens{"ann": {Name: "ann", Role: RoleOperator, Tenants: []string{"acme"}}, "eye": {Name: "eye", Role: RoleViewer}}
	})
	w := s.sim
	module := hex.EncodeToString(bytes.Repeat([]byte{7}, 32))
	w.mustExecute(actors.Address{Room: actors.ModuleType, ID: strings.Repeat("ab", 32)}, admitted([32]byte(bytes.Repeat([]byte{0xab}, 32)), bytes.Repeat([]byte{7}, 32)))
	did.submittedID = w.submit(nil)
	s.waitForModel()
	s.login("ann")
	s.expectPage("/submit", `<option value="`+module+`">`, `enctype="multipart/form-data"`)
	a := s.upload("/submit", "module", module, "@input", "0123456789", "fuel", "77", "tier", "2")
	if a.path != linkJob(did.submittedID) || !strings.Contains(a.body, "was submitted") {
		t.Errorf("a job: %s %d", a.path, a.status)
	}
	if got := did.work; got.Fuel != 77 || got.MinTier != 2 || hex.EncodeToString(got.Module) != module || len(got.Chunks) != 1 || got.Name != "input.bin" {
		t.Errorf("submitted %+v", got)
	}
	did.submittedID = w.pipeline("three", [][]byte{[]byte("a")}, nil)
	a = s.upload("/submit", "module", "", "@upload", "\x00asm", "@input", "0123456789", "chunk", "4", "name", "three", "failures", "1")
	if a.path != linkPipeline(did.submittedID) || !strings.Contains(a.body, "3 chunks") {
		t.Errorf("a pipeline: %s %d", a.path, a.status)
	}
	if got := did.work; string(bytes.Join(got.Chunks, []byte(","))) != "0123,4567,89" || string(got.Upload) != "\x00asm" || got.MaxFailures != 1 || got.Name != "three" {
		t.Errorf("submitted %+v", got)
	}
	for want, form := range map[string][]string{
		"Choose a module or upload one.":                                {"@input", "x"},
		"Choose a module or upload one, but not both.":                  {"module", module, "@upload", "x", "@input", "x"},
		"Choose an input file that is not empty.":                       {"module", module, "@input", ""},
		"The chunk size must be a whole number in digits":               {"module", module, "@input", "x", "chunk", "4 KiB"},
		"The fuel must be a whole number in digits":                     {"module", module, "@input", "x", "fuel", "-1"},
		"The size of input.bin is 1.07 KiB; the limit is 1\u202f000 B.": {"module", module, "@input", strings.Repeat("x", 1100)},
		`name="fuel" value="5"`:                                         {"module", module, "@input", "", "fuel", "5"},
		`<option value="` + module + `" selected>`:                      {"module", module, "@input", ""},
		"The size of upload.bin is 1.00 MiB; the limit is 1 MiB.":       {"@upload", strings.Repeat("x", 1<<20+1), "@input", "x"},
		"The number of failed chunks must be a whole numb":              {"module", module, "@input", "x", "failures", "some"},
	} {
		if a := s.upload("/submit", form...); !strings.Contains(a.body, want) {
			t.Errorf("no %q at %s:\n%s", want, a.path, between(a.body, `role="status">`, "</bdi></p>"))
		}
	}
	if a := s.upload("/submit", "@input", strings.Repeat("x", 2<<20)); a.status != http.StatusBadRequest || !strings.Contains(a.body, "use shardy run for larger files") {
		t.Errorf("oversized form: status %d, want 400", a.status)
	}
	if got := len(did.calls()); got != 2 {
		t.Errorf("%d submissions reached the orchestrator, want 2", got)
	}
	s.login("eye")
	if a, b := s.get("/submit"), s.upload("/submit", "module", module, "@input", "x"); a.status != http.StatusForbidden || b.status != http.StatusForbidden {
		t.Errorf("a viewer: %d, %d", a.status, b.status)
	}
}
