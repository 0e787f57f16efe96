package diskspace

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const testReserve = 1 << 20

// A testDisk has a given amount of space for the ballast and anything else.
type testDisk struct {
	dir   string
	space int64
}

func (d *testDisk) open() *Guard {
	return New(Config{
		Disks: []Disk{{Name: "data", Dir: d.dir}}, Reserve: testReserve, Logger: slog.New(slog.DiscardHandler),
		Measure: func(dir string) (uint64, uint64, error) { return uint64(d.space - ballastOn(dir, dir)), 1 << 40, nil },
	})
}

func TestBallastIsHeldFromScarcityUntilItIsNeeded(t *testing.T) {
	d := &testDisk{dir: t.TempDir()}
	for _, step := range []struct {
		space         int64
		full, ballast bool
	}{
		{space: 100 * testReserve},
		{space: 2 * testReserve, ballast: true},
		{space: testReserve - 1, full: true, ballast: true},
		{space: testReserve / 2, full: true},
		{space: testReserve - 1, full: true},
		{space: testReserve, ballast: true},
	} {
		d.space = step.space
		err := d.open().Err()
		if held := ballastOn(d.dir, d.dir); errors.Is(err, ErrFull) != step.full || (held > 0) != step.ballast {
			t.Errorf("%+v: the ballast has %d bytes, and the error is %v", step, held, err)
		}
	}
}

func TestWritesCountUntilTheyAreMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := (&testDisk{dir: t.TempDir(), space: 2 * testReserve}).open()
		var full []bool
		g.Notify(func(err error) { full = append(full, err != nil) })
		done, err := g.Take(testReserve)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if _, err := g.Take(testReserve); !errors.Is(err, ErrFull) || g.Err() == nil {
			t.Errorf("a concurrent write: %v; afterwards: %v", err, g.Err())
		}
		done()
		time.Sleep(refusalMemory)
		if _, err := g.Take(testReserve); err != nil || !slices.Equal(full, []bool{false, true, false}) {
			t.Errorf("a later write: %v; the notifications are %v", err, full)
		}
	})
}
