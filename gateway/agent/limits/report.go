package limits

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/events/version"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
)

// maxShownTasks limits the lines for one operator's running tasks.
const maxShownTasks = 4

// A Report describes a running worker.
type Report struct {
	State         string            `json:"state"`            // paused, finishing, working, idle or connecting
	Paused        []string          `json:"paused,omitempty"` // the reasons
	Finishing     bool              `json:"finishing"`
	Cores         int               `json:"cores"`
	MonthBytes    int64             `json:"month_bytes"`
	Settings      Settings          `json:"settings"`
	SettingsFile  string            `json:"settings_file"`
	SettingsError string            `json:"settings_error,omitempty"`
	Operators     []sharing.Status  `json:"operators"`
	Unserved      map[string]string `json:"unserved,omitempty"` // see Worker.Unserved
	Version       string            `json:"version"`
}

// Report returns the worker's current state.
func (g *Governor) Report() Report {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := Report{
		Paused:        g.plan.reasons,
		Finishing:     g.finishing,
		Cores:         g.plan.cores,
		MonthBytes:    g.conditions.data,
		Settings:      g.settings,
		SettingsFile:  g.cfg.Source.File,
		SettingsError: g.problem,
		Operators:     g.cfg.Worker.Statuses(),
		Unserved:      g.cfg.Worker.Unserved(),
		Version:       g.cfg.Version,
	}
	r.State = r.state()
	return r
}

func (r Report) state() string {
	switch {
	case len(r.Paused) > 0:
		return "paused"
	case r.Finishing:
		return "finishing"
	case slices.ContainsFunc(r.Operators, func(o sharing.Status) bool { return o.Held > 0 }):
		return "working"
	case slices.ContainsFunc(r.Operators, func(o sharing.Status) bool { return o.Tier > 0 }):
		return "idle"
	}
	return "connecting"
}

// LabelWidth is the column at which the texts of Report.Lines begin.
const LabelWidth = 12

// lines holds labelled lines of text, in which control characters are escaped.
type lines []string

// add appends a line unless text is empty.
func (l *lines) add(label, text string) {
	if text != "" {
		*l = append(*l, fmt.Sprintf("%-*s %s", LabelWidth-1, label, safetext.OneLine(text)))
	}
}

// Lines returns the report as text for a terminal.
func (r Report) Lines(now time.Time) []string {
	var l lines
	states := []string{r.State}
	if len(r.Paused) > 0 {
		states[0] += ": " + strings.Join(r.Paused, "; ")
	}
	for _, o := range r.Operators {
		if o.Standing != "" {
			states = append(states, fmt.Sprintf("%s by %s", o.Standing, o.Server))
		}
	}
	data := humanize.IBytes(uint64(r.MonthBytes))
	if r.Settings.MonthlyData > 0 {
		data += " of " + humanize.IBytes(r.Settings.MonthlyData*mebibyte)
	}
	l.add("State", strings.Join(states, "; "))
	l.add("Using", fmt.Sprintf("%s at %d%%, %s this month", phrase.Count(r.Cores, "core"), r.Settings.CPUShare, data))
	l.add("Settings", r.SettingsFile)
	l.add("Not applied", strings.TrimPrefix(r.SettingsError, r.SettingsFile+": "))
	for _, o := range r.Operators {
		l.addOperator(o, now)
		l.add("  Update", r.update(o))
	}
	for _, server := range slices.Sorted(maps.Keys(r.Unserved)) {
		l.add("Operator", server+", not served: "+r.Unserved[server])
	}
	if len(r.Operators)+len(r.Unserved) == 0 {
		l.add("Operator", "none; to add one, run the worker's command again with --server URL")
	}
	return l
}

// update describes the newer release that an operator offers, or returns "". A build without a version may be newer than
// any release.
func (r Report) update(o sharing.Status) string {
	if !version.Older(r.Version, o.OfferedRelease) || version.Parse(r.Version) == "" {
		return ""
	}
	return fmt.Sprintf("this operator offers release %s at %s/join; you have %s", o.OfferedRelease, o.Server, r.Version)
}

// logUpdates logs the newer releases, and reports whether there are any.
func (r Report) logUpdates(log *slog.Logger) (found bool) {
	for _, o := range r.Operators {
		if r.update(o) != "" {
			log.Warn("an operator offers a newer release", "release", o.OfferedRelease, "page", o.Server+"/join")
			found = true
		}
	}
	return found
}

// addHealth adds the operator's opinion of the worker, and the last error.
func (l *lines) addHealth(o sharing.Status, now time.Time) {
	l.add("  Standing", strings.TrimSuffix(string(o.Standing)+": "+o.StandingReason, ": "))
	if o.Agreed > 0 || o.Contradicted > 0 {
		l.add("  Verdicts", fmt.Sprintf("%d agreed, %d contradicted", o.Agreed, o.Contradicted))
	}
	if o.Contradicted > 0 {
		l.add("  Warning", "this machine may compute wrongly; test its memory, and undo any overclocking")
	}
	if o.LastError != "" {
		l.add("  Error", fmt.Sprintf("%s (%s ago)", o.LastError, now.Sub(o.LastErrorAt).Round(time.Second)))
	}
}

func (l *lines) addOperator(o sharing.Status, now time.Time) {
	connection := "not connected"
	if o.Tier > 0 {
		connection = fmt.Sprint("tier ", o.Tier)
	} else if o.Connected {
		connection = "running the benchmark"
	}
	l.add("Operator", o.Server+", "+connection)
	l.add("  Name", o.Name)
	l.add("  About", o.Description)
	l.add("  On hold", strings.Join(o.Holds, "; "))
	l.add("  Results", fmt.Sprintf("%d recorded, %d rejected, %d failed, %d handed back",
		o.Recorded, o.Rejected, o.Failed, o.HandedBack))
	l.addHealth(o, now)
	if o.Pay.Price != nil {
		l.add("  Price", o.Pay.Price.String())
	}
	if o.Pay.Price != nil || o.Pay.Earned > 0 {
		l.add("  Earned", o.Pay.Earnings())
	}
	if !slices.Contains(o.Holds, o.Pay.Objection) {
		l.add("  Volunteer", o.Pay.Objection)
	}
	shown := o.Running[:min(len(o.Running), maxShownTasks)]
	for _, t := range shown {
		l.add("  Task", fmt.Sprintf("%s (%s)", cmp.Or(t.Title, "untitled"), now.Sub(t.Started).Round(time.Second)))
	}
	if more := len(o.Running) - len(shown); more > 0 {
		l.add("", fmt.Sprintf("and %d more", more))
	}
}

// Log writes the report as log records.
func (r Report) Log(log *slog.Logger) {
	log.Info("summary", "state", r.State, "paused", strings.Join(r.Paused, "; "), "month_bytes", r.MonthBytes)
	for _, o := range r.Operators {
		log.Info("summary for an operator", "server", o.Server, "name", o.Name, "tier", o.Tier,
			"running", len(o.Running), "recorded", o.Recorded, "rejected", o.Rejected, "failed", o.Failed,
			"earned_micro_units", o.Pay.Earned, "objection", o.Pay.Objection, "standing", o.Standing,
			"contradicted", o.Contradicted, "handed_back", o.HandedBack, "last_error", o.LastError)
	}
	for server, reason := range r.Unserved {
		log.Warn("not serving an operator", "server", server, "cause", reason)
	}
	r.logUpdates(log)
}
