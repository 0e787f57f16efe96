package dashboard

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// diagnosticsPages serves the diagnostics of this process.
type diagnosticsPages struct {
	version, node string
	started       time.Time
	extra         func(context.Context) ([]Section, error) // may be nil
	router        *router
}

func (pg *diagnosticsPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{
				name: "diagnostics", route: "/diagnostics", title: "Diagnostics", nav: "diagnostics", audience: staffOnly, every: 2 * time.Second, view: pg.show,
			},
		},
	}
}

type diagnosticsView struct {
	Sections []sectionView
}

// sectionView is a Section that has been sanitised and truncated for display.
type sectionView struct {
	ID, Title, Note, Text string
	Origins               bool // whether any row has an Origin
	Rows                  []SectionRow
	Zeros                 string // comma-separated names of the rows whose value is zero
	Table                 *table
}

// Wide reports whether the section needs the full page width.
func (s sectionView) Wide() bool { return s.Table != nil || s.Text != "" || s.Origins }

// Display limits of the diagnostics page.
const (
	maxSections    = 64
	maxSectionRows = 512
	maxSectionText = 16 << 10
)

func (pg *diagnosticsPages) show(ctx context.Context, q *pageRequest) (any, error) {
	sections := []Section{pg.processSection(q.Now), memorySection(), pg.dashboardSection()}
	if pg.extra != nil {
		more, err := pg.extra(ctx)
		if err != nil {
			return nil, err
		}
		sections = append(sections, more...)
	}
	v := &diagnosticsView{}
	for i, s := range sections[:min(len(sections), maxSections)] {
		v.Sections = append(v.Sections, newSectionView(i, s))
	}
	return v, nil
}

func newSectionView(i int, s Section) sectionView {
	out := sectionView{ID: "section-" + strconv.Itoa(i), Title: phrase.Clip(sanitize(s.Title), 80), Note: phrase.Clip(sanitize(s.Note), 400)}
	for _, r := range s.Rows[:min(len(s.Rows), maxSectionRows)] {
		r.Name, r.Value, r.Origin = phrase.Clip(sanitize(r.Name), 120), phrase.Clip(sanitize(r.Value), 2048), phrase.Clip(sanitize(r.Origin), 80)
		if r.Value == "" {
			r.Value = "–"
		}
		out.Origins = out.Origins || r.Origin != ""
		out.Rows = append(out.Rows, r)
	}
	if !out.Origins { // rows with an origin are configuration keys, which keep their exact spelling
		for i := range out.Rows {
			out.Rows[i].Name = counterLabel(out.Rows[i].Name)
		}
	}
	out.hideZeros()
	if len(s.Columns) > 0 {
		t := &table{Caption: out.Title, Compact: fitsNarrowScreen(s.Columns), Columns: columns(s.Columns...), Empty: emptyState{Title: "All values are zero"}}
		for _, line := range s.Table[:min(len(s.Table), maxSectionRows)] {
			if allZero(t.Columns, line) {
				continue
			}
			var cells []cell
			for _, c := range line {
				cells = append(cells, textCell(c))
			}
			t.add("", cells...)
		}
		out.Table = t
	}
	var lines []string
	for line := range strings.Lines(s.Text) {
		lines = append(lines, strings.ReplaceAll(sanitize(strings.TrimRight(line, "\r\n")), "\u2409", "  "))
	}
	out.Text = phrase.Clip(strings.Join(lines, "\n"), maxSectionText)
	return out
}

// hideZeros removes the rows whose value is zero and lists their names in Zeros. Configuration rows
// are always kept.
func (s *sectionView) hideZeros() {
	var names []string
	kept := s.Rows[:0]
	for _, r := range s.Rows {
		if r.Value == "0" && !s.Origins {
			names = append(names, r.Name)
			continue
		}
		kept = append(kept, r)
	}
	s.Rows, s.Zeros = kept, strings.Join(names, ", ")
}

// allZero reports whether a row has numeric columns after its first one, and all of them are zero.
func allZero(titles []column, line []string) bool {
	figures := 0
	for i, v := range line {
		if i > 0 && i < len(titles) && titles[i].Number {
			if figures++; v != "0" {
				return false
			}
		}
	}
	return figures > 0
}

// counterLabel turns a counter name into a label. For example, events_appended becomes "Events
// appended".
func counterLabel(s string) string { return capitalize(strings.ReplaceAll(s, "_", " ")) }

// fitsNarrowScreen reports whether a table with these column titles fits on a narrow screen.
func fitsNarrowScreen(titles []string) bool {
	sum := 0
	for _, t := range titles {
		sum += len(t)
	}
	return len(titles) <= 5 && sum <= 40
}

func (pg *diagnosticsPages) processSection(now time.Time) Section {
	host, err := os.Hostname()
	if err != nil {
		host = ""
	}
	s := Section{Title: "Process", Rows: []SectionRow{
		{Name: "Version", Value: pg.version},
		{Name: "Node", Value: pg.node},
		{Name: "Host", Value: host},
		{Name: "Process ID", Value: strconv.Itoa(os.Getpid())},
		{Name: "Uptime", Value: formatDuration(now.Sub(pg.started).Truncate(time.Second))},
		{Name: "Go", Value: runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH},
		{Name: "CPUs", Value: strconv.Itoa(runtime.GOMAXPROCS(0)) + " of " + strconv.Itoa(runtime.NumCPU())},
	}}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return s
	}
	s.Rows = append(s.Rows, SectionRow{Name: "Module", Value: info.Main.Path + " " + info.Main.Version})
	for _, b := range info.Settings {
		switch b.Key {
		case "vcs.revision":
			s.Rows = append(s.Rows, SectionRow{Name: "Revision", Value: b.Value})
		case "vcs.time":
			s.Rows = append(s.Rows, SectionRow{Name: "Revision time", Value: b.Value})
		case "vcs.modified":
			s.Rows = append(s.Rows, SectionRow{Name: "Modified", Value: b.Value})
		}
	}
	return s
}

// memoryMetrics lists the runtime metrics to show, with their labels. Reading them does not stop
// the world.
var memoryMetrics = []struct {
	key, name string
	bytes     bool
}{
	{"/sched/goroutines:goroutines", "Goroutines", false},
	{"/memory/classes/total:bytes", "Memory mapped", true},
	{"/memory/classes/heap/objects:bytes", "Heap objects", true},
	{"/memory/classes/heap/released:bytes", "Heap released to the OS", true},
	{"/memory/classes/heap/stacks:bytes", "Stacks", true},
	{"/gc/heap/goal:bytes", "Heap goal for the next GC", true},
	{"/gc/cycles/total:gc-cycles", "GC cycles", false},
}

func memorySection() Section {
	samples := make([]metrics.Sample, len(memoryMetrics))
	for i, m := range memoryMetrics {
		samples[i].Name = m.key
	}
	metrics.Read(samples)
	s := Section{Title: "Memory"}
	for i, m := range memoryMetrics {
		if samples[i].Value.Kind() != metrics.KindUint64 {
			continue
		}
		value := formatCount(samples[i].Value.Uint64())
		if m.bytes {
			value = formatBytes(samples[i].Value.Uint64())
		}
		s.Rows = append(s.Rows, SectionRow{Name: m.name, Value: value})
	}
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		s.Rows = append(s.Rows, SectionRow{Name: "Memory limit", Value: formatBytes(uint64(limit))})
	}
	return s
}

func (pg *diagnosticsPages) dashboardSection() Section {
	streams, feeds := pg.router.live.count()
	return Section{Title: "Dashboard", Rows: []SectionRow{
		{Name: "Live streams", Value: formatCount(streams) + " of at most " + formatCount(pg.router.limits.Streams)},
		{Name: "Distinct live pages", Value: formatCount(feeds)},
		{Name: "Sessions", Value: formatCount(pg.router.auth.sessions.count()) + " of at most " + formatCount(pg.router.limits.Sessions)},
		{Name: "Requests in flight", Value: formatCount(len(pg.router.requests)) + " of at most " + formatCount(pg.router.limits.Requests)},
	}}
}
