package sandbox

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyABackgroundChildHasItsOwnLowSession(t *testing.T) {
	if !canReniceSessions() {
		t.Skip("this kernel has no autogroups")
	}
	own, _ := os.ReadFile("/proc/self/autogroup")
	await := func(s *Sandbox, file, want string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			got, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", s.PIDs()[0], file))
			if strings.HasSuffix(string(got), want) {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%s is %q (%v), want %q", file, got, err, want)
			}
		}
	}
	s := open(t, Config{Background: true})
	s.SetUrgent(true)
	checkUsable(t, s)
	await(s, "comm", "shardy-sandbox\n")
	s.SetUrgent(false)
	await(s, "autogroup", " nice 19\n")
	ordinary := open(t, Config{})
	checkUsable(t, ordinary)
	await(ordinary, "autogroup", string(own))
	s.SetUrgent(true)
	await(s, "autogroup", " nice 0\n")
}

func TestOnlyASandboxWithWorkCanBeStarved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, Config{Background: true})
		starvedAfterASecond := func() bool {
			time.Sleep(time.Second)
			return s.Starved()
		}
		for range 2 {
			if starvedAfterASecond() {
				t.Fatal("an idle sandbox is starved")
			}
		}
		s.group.addRequests(1)
		s.Suspend(true)
		if starvedAfterASecond() {
			t.Fatal("a suspended sandbox is starved")
		}
		s.Suspend(false)
		if !starvedAfterASecond() {
			t.Fatal("a sandbox with work and no CPU time is not starved")
		}
	})
}
