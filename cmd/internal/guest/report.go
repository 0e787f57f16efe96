package guest

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/x/activity"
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
	Operators     []activity.Status `json:"operators"`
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
	case slices.ContainsFunc(r.Operators, func(o activity.Status) bool { return o.Held > 0 }):
		return "working"
	case slices.ContainsFunc(r.Operators, func(o activity.Status) bool { return o.Tier > 0 }):
		return "idle"
	}
	return "connecting"
}

// lines holds labelled lines of text, in which control characters are escaped.
type lines []string

// add appends a line unless text is empty.
func (l *lines) add(label, text string) {
	if text != "" {
		*l = append(*l, fmt.Sprintf("%-11s %s", label, cmdline.OneLine(text)))
	}
}

// Lines returns the report as text for a terminal.
func (r Report) Lines(now time.Time) []string {
	var l lines
	state := r.State
	if len(r.Paused) > 0 {
		state += ": " + strings.Join(r.Paused, "; ")
	}
	data := humanize.IBytes(uint64(r.MonthBytes))
	if r.Settings.MonthlyData > 0 {
		data += " of " + humanize.IBytes(r.Settings.MonthlyData*mebibyte)
	}
	l.add("State", state)
	l.add("Using", fmt.Sprintf("%s at %d%%, %s this month", phrase.Count(r.Cores, "core"), r.Settings.CPUShare, data))
	l.add("Settings", r.SettingsFile)
	l.add("Not applied", strings.TrimPrefix(r.SettingsError, r.SettingsFile+": "))
	for _, o := range r.Operators {
		l.addOperator(o, now)
	}
	return l
}

func (l *lines) addOperator(o activity.Status, now time.Time) {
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
	l.add("  Results", fmt.Sprintf("%d recorded, %d rejected, %d failed", o.Recorded, o.Rejected, o.Failed))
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
			"earned_micro_units", o.Pay.Earned, "objection", o.Pay.Objection)
	}
}
