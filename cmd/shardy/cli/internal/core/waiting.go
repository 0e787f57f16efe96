package core

import (
	"fmt"
	"slices"
	"time"
)

const (
	// waitNoticeDelay is how long a command may wait without a message.
	waitNoticeDelay = 4 * time.Second
	// WaitNoticeInterval is the time after which the reason for a wait is repeated.
	WaitNoticeInterval = 30 * time.Second
)

// waits holds what a command is waiting for. App.logMu guards it.
type waits struct {
	open     []*wait   // oldest first
	loggedAt time.Time // when any line was last printed
	noticed  string    // the subject of the latest notice
	noticeAt time.Time
}

type wait struct {
	subject string
	since   time.Time
}

// due returns the wait to report now, or nil. Of those that have lasted long enough, the latest is the most specific.
func (s *waits) due(now time.Time) *wait {
	if now.Sub(s.loggedAt) < waitNoticeDelay {
		return nil
	}
	for _, w := range slices.Backward(s.open) {
		if now.Sub(w.since) < waitNoticeDelay {
			continue
		}
		if w.subject == s.noticed && now.Sub(s.noticeAt) < WaitNoticeInterval {
			return nil
		}
		return w
	}
	return nil
}

// Waiting declares that the command waits for something until done is called. If that takes more than a few seconds
// in which nothing else is printed, the user reads "waiting for" and the subject. Waits may overlap, and done may be
// called repeatedly. Like [App.Logf], Waiting prints nothing with --json.
func (a *App) Waiting(subject string) (done func()) {
	if a.JSON {
		return func() {}
	}
	w := &wait{subject: subject, since: time.Now()}
	a.logMu.Lock()
	defer a.logMu.Unlock()
	a.waits.open = append(a.waits.open, w)
	var timer *time.Timer
	timer = time.AfterFunc(waitNoticeDelay, func() {
		a.logMu.Lock()
		defer a.logMu.Unlock()
		if slices.Contains(a.waits.open, w) {
			a.noticeWait()
			timer.Reset(time.Second)
		}
	})
	return func() {
		a.logMu.Lock()
		defer a.logMu.Unlock()
		timer.Stop()
		a.waits.open = slices.DeleteFunc(a.waits.open, func(other *wait) bool { return other == w })
	}
}

// noticeWait prints the notice that is due, if any. The caller holds a.logMu.
func (a *App) noticeWait() {
	now := time.Now()
	w := a.waits.due(now)
	if w == nil {
		return
	}
	a.waits.noticed = w.subject
	a.waits.noticeAt = now
	a.eraseProgress()
	a.writeLine(fmt.Sprintf("waiting for %s (%s)", w.subject, now.Sub(w.since).Round(time.Second)))
}

// localWork has the subject of the wait for each command whose work on this machine can take long.
var localWork = map[string]string{
	"shardy audit replay":  "the replay of the log",
	"shardy audit what-if": "the replay of the log",
	"shardy audit verify":  "the check of the log",
	"shardy backup":        "the backup to be written",
	"shardy backup verify": "the check of the backup",
	"shardy restore":       "the backup to be restored",
	"shardy ledger verify": "the check of the ledger",
	"shardy log adopt":     "the check of the log",
	"shardy log fsck":      "the check of the log",
	"shardy log archive":   "the log to be archived",
	"shardy log backup":    "the log to be copied",
	"shardy log copy":      "the log to be copied",
	"shardy log sweep":     "the search for unused content",
	"shardy wasm run":      "the module to finish",
	"shardy wasm bench":    "the benchmark to finish",
	"shardy gpu run":       "the kernel to finish",
	"shardy gpu bench":     "the benchmark to finish",
}
