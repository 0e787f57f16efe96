package limits

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func testSource() Source {
	return Source{
		Flags: Settings{Sandboxes: 4, CPUShare: 100, AgentSettings: AgentSettings{Memory: 512}},
		Given: func(name string) bool { return name == "on-battery" },
		Check: func(Settings) error { return nil },
	}
}

func TestSettingsFromWindowsEditors(t *testing.T) {
	const text = "{\r\n\"cpu-share\": 30, \"on-battery\": true\r\n}\r\n"
	wide := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	want := testSource().Flags
	want.CPUShare = 30
	for _, data := range []string{text, "\ufeff" + text, wide} {
		s, overridden, err := testSource().parse([]byte(data))
		if err != nil || !reflect.DeepEqual(s, want) || len(overridden) != 1 {
			t.Errorf("%q: %+v, %v, %v", data, s, overridden, err)
		}
	}
}

func TestHours(t *testing.T) {
	h, err := parseHours("Fri-Sat 22:00-6:00, 12:00-13:00, mon 23:00-24:00, wed")
	if err != nil {
		t.Fatal(err)
	}
	for at, want := range map[string]bool{ // The first of June 2026 is a Monday.
		"05 05:00": false, "05 21:59": false, "05 22:00": true, "07 05:59": true, "07 06:00": false, "07 22:00": false,
		"02 12:30": true, "01 23:59": true, "02 00:00": false, "03 00:00": true, "04 00:00": false,
	} {
		now, err := time.Parse("2006-01-02 15:04", "2026-06-"+at)
		if err != nil || h.contains(now) != want {
			t.Errorf("%s: want %v (%v)", at, want, err)
		}
	}
	for _, bad := range []string{" ", "mon,", "mon-", "9-17", "8:00-8:00", "8:00-25:00", "sat,sun 10:00-12:00"} {
		if _, err := parseHours(bad); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func FuzzSettings(f *testing.F) {
	f.Add([]byte(`{"sandboxes": 9, "total-memory": 4000}`), "mon-fri 18:00-08:00, sat")
	f.Fuzz(func(t *testing.T, data []byte, times string) {
		h, _ := parseHours(times)
		for _, p := range h {
			if p.start < 0 || p.start >= minutesPerWeek || p.length < 1 {
				t.Fatalf("period %+v", p)
			}
		}
		s, _, err := testSource().parse(data)
		if err != nil || testSource().validate(s) != nil {
			return
		}
		n := s.cores(len(times))
		if n < 1 || n > s.Sandboxes || s.TotalMemory > 0 && uint64(n)*(s.Memory+min(s.Memory, 1024)) > s.TotalMemory {
			t.Fatalf("%d cores for %+v", n, s)
		}
	})
}

func TestFurtherOperatorsNeverPauseTheWorker(t *testing.T) {
	s := testSource().Flags
	for total, want := range map[uint64]int{2048: 1, 4096: 3, 8192: 6} {
		s.TotalMemory = total
		p := decide(s, conditions{operators: 16})
		if s.MaxOperators() != want || p.cores != 1 || len(p.reasons) > 0 {
			t.Errorf("%d MiB: %d operators with %+v, want %d", total, s.MaxOperators(), p, want)
		}
	}
}
