package dashboard

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// workIDs holds the IDs of the jobs and pipelines that newWorkFixture creates.
type workIDs struct {
	contradicted, open, lost, long, dead, numbers, hostile, image, stages string
}

const hostileText = "<script>alert(1)</script>\"'><img src=x onerror=y>\u202e</td></table>"

var hostileStream = "shard-" + strings.Repeat("X", 200) + `"'><b>/..`

// newWorkFixture returns a fixture with jobs and pipelines in every state.
func newWorkFixture(t testing.TB) (*fixture, workIDs) {
	s := newActionFixture(t, func(d *Deps) {
		d.Explain = func(context.Context, string) ([]string, error) {
			return []string{"slot 2 waits: no idle tier 1 worker outside the groups already used; 2 draining", "3 jobs are before it"}, nil
		}
	})
	w := s.sim
	w.nowUs = time.Now().Add(-3 * time.Hour).UnixMicro()
	s.addWorkers()
	var all workIDs
	all.long = w.deadLetter(nil)
	w.nowUs += 2 * 3600 * 1e6
	w.mustExecute(actors.JobAddress(all.long), &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{By: "carol", Reason: "the rack is back"}}})
	w.runAllTasks()
	w.nowUs = time.Now().Add(-8 * time.Minute).UnixMicro()
	for range 12 {
		w.submit(nil)
		w.runAllTasks()
		w.nowUs += 900_000
	}
	all.stages = w.pipeline("prime count", numberInputs(130), nil)
	fail := chunkJob(all.stages, 0, 7)
	for i := 0; i < len(w.tasks); {
		if w.tasks[i].Job != fail {
			i++
			continue
		}
		w.expire(w.removeTask(i))
		i = 0
	}
	for range 150 {
		w.runNextTask()
	}
	w.settlePipelines()
	keep := w.tasks
	w.tasks = nil
	all.image = imagePipeline(t, w)
	w.isDishonest = func(worker int, _ actors.Task) bool { return worker == 3 }
	for range 66 {
		w.runNextTask()
	}
	w.settlePipelines()
	half := w.tasks
	w.tasks = nil
	w.nextWorker = 2
	all.contradicted = w.submit(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) {
		spec.Labels = []*eventv1.Label{{Key: "campaign", Value: "spring"}, {Key: "owner", Value: "<b>mallory</b>"}}
	})
	first := w.removeTask(0)
	w.nowUs += 2000
	w.ack(first)
	w.nowUs += 30_000
	w.mustExecute(actors.SlotAddress(first.Job, first.Slot), &eventv1.Command{Kind: &eventv1.Command_StripSlot{StripSlot: &eventv1.StripSlot{
		Token: first.Token, Reason: eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, Detail: "connection reset by peer",
	}}})
	w.runAllTasks()
	w.isDishonest = func(int, actors.Task) bool { return false }
	w.output = func(_ actors.Task, spec *eventv1.JobSpec) []byte {
		var b []byte
		for i := range 24 {
			b = binary.LittleEndian.AppendUint32(b, uint32(i*i*7919))
		}
		return b
	}
	all.numbers = w.submit(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) {
		spec.Output = &eventv1.OutputSpec{Dtype: eventv1.ElementType_ELEMENT_TYPE_U32}
	})
	w.runAllTasks()
	all.hostile = w.deadLetter(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) {
		spec.Input = w.put([]byte(strings.Repeat(hostileText, 40)))
		spec.Labels = []*eventv1.Label{{Key: strings.Repeat("k", 64), Value: strings.Repeat("W", 250)}, {Key: "e", Value: hostileText}}
	})
	w.mustExecute(actors.JobAddress(all.hostile), &eventv1.Command{Kind: &eventv1.Command_DiscardJob{DiscardJob: &eventv1.DiscardJob{
		By: hostileText + strings.Repeat("M", 700), Reason: strings.Repeat(hostileText, 9),
	}}})
	if _, err := w.log.Append(t.Context(), hostileStream, events.Any, events.Draft{
		ID: events.NewCommandID([]byte("hostile")).Event(0), Type: strings.Repeat("T", events.MaxTypeName), Data: []byte(hostileText),
	}); err != nil {
		t.Fatal(err)
	}
	all.lost = w.submit(nil)
	w.expire(w.removeTask(0))
	all.dead = w.deadLetter(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) { spec.Tenant = strings.Repeat("long-tenant-", 5) })
	for range 3 {
		w.deadLetter(nil)
	}
	failed := w.submit(nil)
	for slices.ContainsFunc(w.tasks, func(t actors.Task) bool { return t.Job == failed }) {
		i := slices.IndexFunc(w.tasks, func(t actors.Task) bool { return t.Job == failed })
		task := w.removeTask(i)
		w.ack(task)
		w.mustExecute(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
			Token: task.Token, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Fuel: 77, Attestation: make([]byte, 64),
		}}})
	}
	all.open = w.submit(nil)
	w.tasks = append(slices.Clone(w.tasks[len(w.tasks)-2:]), append(keep, half...)...)
	w.nowUs = time.Now().UnixMicro()
	w.runNextTask()
	s.waitForModel()
	return s, all
}

func numberInputs(n int) [][]byte {
	var all [][]byte
	for i := range n {
		all = append(all, fmt.Appendf(nil, "range %d", i))
	}
	return all
}

// imagePipeline submits a pipeline that reproduces the example image in 48 tiles.
func imagePipeline(t testing.TB, w *simulator) string {
	data, err := os.ReadFile("../../cmd/shardy/examples/picture.png")
	if err != nil {
		t.Fatal(err)
	}
	img, err := png.Decode(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	size := img.Bounds().Size()
	var inputs [][]byte
	for y := 0; y < size.Y; y += 60 {
		for x := 0; x < size.X; x += 80 {
			inputs = append(inputs, tileInput(uint32(size.X), uint32(size.Y), uint32(x), uint32(y), 80, 60))
		}
	}
	w.output = func(_ actors.Task, spec *eventv1.JobSpec) []byte {
		w.mu.Lock()
		input := w.blobs[[32]byte(spec.Input.Sha256)]
		w.mu.Unlock()
		at, ok := parseTile(input)
		if !ok {
			return []byte("42")
		}
		return pixels(img, at.bounds)
	}
	return w.pipeline("ray-traced picture", inputs, func(p *eventv1.PipelineSpec) {
		p.Stages[0].Name = "raytrace"
		p.Stages[0].Template.Labels = []*eventv1.Label{{Key: PreviewLabel, Value: PreviewTiles}}
	})
}

func pixels(img image.Image, at image.Rectangle) []byte {
	var out []byte
	for y := at.Min.Y; y < at.Max.Y; y++ {
		for x := at.Min.X; x < at.Max.X; x++ {
			c := color.NRGBAModel.Convert(img.At(x, y)).(color.NRGBA)
			out = append(out, c.R, c.G, c.B)
		}
	}
	return out
}

// Every job, pipeline, dead-letter and event page fits each viewport and reports no problems.
func TestWorkInABrowser(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	b := startBrowser(t)
	s, all := newWorkFixture(t)
	verdict := findRecord(t, s.sim.records(actors.JobAddress(all.contradicted).Stream()), "TaskVerified", 0)
	pages := [][2]string{
		{"jobs", "/jobs"},
		{"jobs-filtered", "/jobs?state=dead_lettered&tenant=acme"},
		{"jobs-none", "/jobs?tenant=nobody"},
		{"job-liar", linkJob(all.contradicted)},
		{"job-open", linkJob(all.open)},
		{"job-requeued", linkJob(all.long)},
		{"job-numbers", linkJob(all.numbers)},
		{"job-feed", linkJob(all.contradicted) + "?history=feed"},
		{"job-json", linkJob(all.contradicted) + "?history=json"},
		{"job-tile", linkJob(chunkJob(all.image, 0, 9))},
		{"pipelines", "/pipelines"},
		{"pipeline-picture", linkPipeline(all.image)},
		{"pipeline-chunks", linkPipeline(all.stages)},
		{"deadletters", "/deadletters"},
		{"deadletter", linkDeadLetter(all.dead)},
		{"deadletter-plan", "/deadletters/plan?do=discard&all=yes&reason=delivery_exhausted"},
		{"events", "/events"},
		{"events-types", "/events?type=ConsensusMismatch"},
		{"eventstream", linkStream(verdict.Stream)},
		{"event", linkRecord(verdict.Stream, verdict.Rev)},
		{"hostile-job", linkJob(all.hostile)},
		{"hostile-feed", linkJob(all.hostile) + "?history=feed"},
		{"hostile-json", linkJob(all.hostile) + "?history=json"},
		{"hostile-letter", linkDeadLetter(all.hostile)},
		{"hostile-stream", linkStream(hostileStream)},
		{"hostile-event", linkRecord(hostileStream, 0)},
	}
	tab := openTab(t, b, s.server.URL)
	sizes := []viewport{viewports[0], {1024, 768, "light"}, viewports[3]}
	if os.Getenv("SHARDY_SCREENSHOTS") != "" {
		sizes = viewports
	}
	for i, l := range sizes {
		tab.emulate(l)
		for j, pg := range pages {
			if skipCombination(j, i, len(sizes)) {
				continue
			}
			name := fmt.Sprintf("%s-%d-%s", pg[0], l.width, l.scheme)
			tab.do(chromedp.Navigate(s.server.URL + pg[1]))
			tab.await(`document.readyState === "complete"`)
			tab.checkLayout(name)
			tab.screenshot(name)
		}
	}
}

// The page of an open job shows the contradiction without a reload when the last result arrives.
func TestContradictionAppearsLiveInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := newActionFixture(t, nil)
	w := s.sim
	w.nowUs = time.Now().UnixMicro()
	s.addWorkers()
	w.isDishonest = func(worker int, _ actors.Task) bool { return worker == 1 }
	id := w.submit(nil)
	s.waitForModel()
	tab := openTab(t, b, s.server.URL)
	tab.do(chromedp.Navigate(s.server.URL + linkJob(id)))
	tab.await(`document.querySelector("[data-live-text]").textContent === "Live"`)
	tab.await(`document.querySelector(".verdict").innerText.includes("No result yet")`)
	w.runNextTask()
	tab.await(`document.querySelector(".verdict").innerText.includes("1 result so far, no disagreement")`)
	w.runNextTask()
	tab.await(`document.querySelector(".verdict").innerText.includes("The results differ")`)
	w.runAllTasks()
	dishonest := narrate.ShortHex(w.key(1))
	tab.await(`document.querySelector(".verdict").innerText.includes("Contradicted: ` + dishonest + `")`)
	tab.await(`document.querySelector(".vote.dead").innerText.includes("contradicted") && document.querySelectorAll(".vote.verified tbody tr").length === 3`)
	if name := evaluate[string](tab, `document.querySelector(".vote.dead tbody a").title`); name != hexOf(w.key(1)) {
		t.Errorf("the page shows %s as contradicted, want %x", name, w.key(1))
	}
	tab.checkNoProblems("the job's page")
	tab.screenshot("liar-caught-live")
}

func TestTilesAppearLiveInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := newActionFixture(t, nil)
	w := s.sim
	id := imagePipeline(t, w)
	s.waitForModel()
	tab := openTab(t, b, s.server.URL)
	tab.do(chromedp.Navigate(s.server.URL + linkPipeline(id)))
	tab.await(`document.querySelector("[data-live-text]").textContent === "Live"`)
	tab.await(`document.querySelector("#picture").src.endsWith("tiles=0")`)
	for range 40 {
		w.runNextTask()
	}
	w.settlePipelines()
	tab.await(`(i => i.complete && i.naturalWidth === 640 && /tiles=\d\d$/.test(i.src))(document.querySelector("#picture"))`)
	w.runAllTasks()
	tab.await(`(i => i.complete && i.naturalWidth === 640 && i.src.endsWith("tiles=48"))(document.querySelector("#picture"))`)
	tab.await(`document.querySelectorAll(".grid a.verified").length === 48`)
	tab.checkNoProblems("the pipeline's page")
}

// One dead letter is inspected and requeued. The others are discarded in bulk after a dry run.
func TestDeadLettersInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := newActionFixture(t, nil)
	w := s.sim
	w.nowUs = time.Now().Add(-time.Minute).UnixMicro()
	var ids []string
	for range 3 {
		ids = append(ids, w.deadLetter(nil))
	}
	s.waitForModel()
	tab := openTab(t, b, s.server.URL)
	tab.do(chromedp.Navigate(s.server.URL + "/deadletters"))
	tab.await(`document.querySelectorAll("tbody tr").length === 3`)
	tab.do(chromedp.Evaluate[chromedp.Void](`document.querySelector('a[href="` + linkDeadLetter(ids[0]) + `"]').click()`))
	tab.await(`location.pathname === "` + linkDeadLetter(ids[0]) + `" && document.body.innerText.includes("delivery exhausted")`)
	tab.await(`document.querySelector(".dump").innerText.startsWith("000000")`)
	tab.do(chromedp.Evaluate[chromedp.Void](`(f => { f.open = true; f.querySelector("[name=reason]").value = "workers are back"; f.querySelector("form").requestSubmit(); })([...document.querySelectorAll("details.ask")].find(d => d.innerText.startsWith("Requeue")))`))
	tab.await(`location.pathname === "` + linkJob(ids[0]) + `" && document.querySelector(".flash.done").innerText.includes("requeued")`)
	w.runAllTasks()
	tab.await(`document.querySelector(".verdict").innerText.includes("Verified by quorum")`)

	tab.do(chromedp.Navigate(s.server.URL + "/deadletters"))
	tab.await(`document.querySelectorAll("tbody tr").length === 2`)
	tab.do(chromedp.Evaluate[chromedp.Void](`document.querySelector('button[value="discard-all"]').click()`))
	tab.await(`location.pathname === "/deadletters/plan" && document.body.innerText.includes("2 dead letters would be discarded. Nothing has been written yet.")`)
	if n := strings.Count(strings.Join(typesOf(w.records("job-")), " "), "JobDiscarded"); n != 0 {
		t.Errorf("the dry run discarded %d", n)
	}
	tab.screenshot("deadletters-dry-run")
	tab.do(chromedp.Evaluate[chromedp.Void](`(f => { f.querySelector("[name=reason]").value = "too old"; f.querySelector("button.danger").click(); })(document.querySelector("form.act"))`))
	tab.await(`location.pathname === "/deadletters" && document.querySelector(".flash.done").innerText.includes("2 dead letters discarded.")`)
	s.waitForModel()
	tab.do(chromedp.Navigate(s.server.URL + "/deadletters"))
	tab.await(`document.body.innerText.includes("No dead letters")`)
	tab.checkNoProblems("dead letters")
}

func typesOf(all []decodedRecord) []string {
	var types []string
	for _, d := range all {
		types = append(types, d.Type)
	}
	return types
}

// New events appear at the top of the list, except while the page is paused.
func TestEventsTailInABrowser(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	b := startBrowser(t)
	s := newFixture(t, nil)
	s.sim.submit(nil)
	s.waitForModel()
	tab := openTab(t, b, s.server.URL)
	tab.do(chromedp.Navigate(s.server.URL + "/events"))
	tab.await(`document.querySelector("[data-live-text]").textContent === "Live"`)
	s.sim.runAllTasks()
	tab.await(`document.querySelector("tbody tr").innerText.includes("TaskVerified")`)
	tab.do(chromedp.Evaluate[chromedp.Void](`document.querySelector("[data-live-toggle]").click()`))
	tab.await(`document.querySelector("[data-live-text]").textContent === "Paused"`)
	s.sim.deadLetter(nil)
	s.waitForModel()
	time.Sleep(700 * time.Millisecond) // longer than the render interval, so an update would have arrived
	if top := evaluate[string](tab, `document.querySelector("tbody tr").innerText`); !strings.Contains(top, "TaskVerified") {
		t.Errorf("a paused page shows %s", top)
	}
	tab.do(chromedp.Evaluate[chromedp.Void](`document.querySelector("[data-live-toggle]").click()`))
	tab.await(`document.querySelector("tbody tr").innerText.includes("JobDeadLettered")`)
	tab.checkNoProblems("events")
}
