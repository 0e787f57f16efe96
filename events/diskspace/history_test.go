package diskspace

import (
	"context"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// A fillingDisk loses 10 GiB a day while a process runs on it.
type fillingDisk struct {
	dir, file string
	left      int64 // the bytes above the reserve at the next start
}

func newFillingDisk(t *testing.T) *fillingDisk {
	dir := t.TempDir()
	return &fillingDisk{dir: dir, file: filepath.Join(dir, "history"), left: 100 * gib}
}

// run runs a process for some time, and returns its last forecasts. The clock of every bubble begins at the same
// time, so it is set back at each restart.
func (d *fillingDisk) run(t *testing.T, length time.Duration) (last []Forecast) {
	const reserve = 1 << 20
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		left := func() int64 { return d.left - int64(steady(10)(time.Since(start))*gib) }
		g := New(Config{
			Disks: []Disk{{Name: "data", Dir: d.dir}}, Reserve: reserve, Logger: slog.New(slog.DiscardHandler),
			Measure: func(string) (uint64, uint64, error) { return uint64(left() + reserve), 1 << 40, nil },
		})
		ctx, stop := context.WithTimeout(t.Context(), length+time.Second)
		defer stop()
		g.Record(ctx, d.file)
		last = g.Forecasts()
		d.left = left()
	})
	return last
}

func checkDays(t *testing.T, got []Forecast, want float64) {
	t.Helper()
	if len(got) != 1 || got[0].Name != "data" || math.Abs(got[0].Days-want) > 0.05 {
		t.Errorf("the forecasts are %#v, want %v days", got, want)
	}
}

func TestForecastSurvivesRestartsAndFollowsEnlargement(t *testing.T) {
	d := newFillingDisk(t)
	if got := d.run(t, day); got != nil {
		t.Errorf("a forecast from too little history: %v", got)
	}
	for range 12 {
		d.run(t, 30*time.Minute)
	}
	checkDays(t, d.run(t, 0), 8.75)

	d.left += 100 * gib
	checkDays(t, d.run(t, 0), 18.75)
}

func TestFullDiskNeedsNoHistory(t *testing.T) {
	d := newFillingDisk(t)
	d.left = -1
	checkDays(t, d.run(t, 0), 0)
}

func TestDamagedHistoryBeginsAgain(t *testing.T) {
	for _, content := range []string{
		"", "null", "\x00\x00", `{"data":{"hours":[1,2`, `{"data":{"hours":"x"}}`, `{"data":{"minutes":-99999}}`,
	} {
		d := newFillingDisk(t)
		if err := os.WriteFile(d.file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := d.run(t, saveMinutes*time.Minute); got != nil {
			t.Errorf("%q gives the forecast %v", content, got)
		}
		if saved, err := loadHistories(d.file); err != nil || saved["data"].Minutes != saveMinutes {
			t.Errorf("%q was replaced with %v, %v", content, saved, err)
		}
	}
}

func TestForecastNeedsNoFile(t *testing.T) {
	for _, file := range []string{"", filepath.Join(t.TempDir(), "missing", "history")} {
		d := newFillingDisk(t)
		d.file = file
		checkDays(t, d.run(t, 2*day), 8)
	}
}
