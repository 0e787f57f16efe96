package backup

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// recordingSource records a backup in the log, as an orchestrator does.
type recordingSource struct {
	*world
	by string
}

func (s recordingSource) FinishBackup(_ context.Context, req *operatorv1.FinishBackupRequest) (*operatorv1.FinishBackupResponse, error) {
	req.Backup.AtUs, req.Backup.By = time.Now().UnixMicro(), s.by
	s.append(actors.BackupsAddress.Stream(), req.Backup)
	return nil, nil
}

func TestScheduleFollowsTheRecordedBackups(t *testing.T) {
	// The shared coders must not belong to the bubble.
	newWorld(t).backup(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		w, to, start := newWorld(t), t.TempDir(), time.Now()
		runFor := func(d time.Duration, during func(*Schedule)) *Schedule {
			s, err := NewSchedule(t.Context(), ScheduleConfig{
				Destination: to, Every: time.Hour, Log: w.Log, Logger: slog.New(slog.DiscardHandler),
				Source: func(by string) Source { return recordingSource{w, by} }, Ready: func(context.Context) error { return nil },
			})
			check(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			during(s)
			s.Run(ctx)
			synctest.Wait()
			return s
		}
		runFor(90*time.Minute, func(*Schedule) {})
		runFor(20*time.Minute, func(s *Schedule) { s.Request("anna") })
		if s := runFor(42*time.Minute, func(*Schedule) { w.atCall(1, interrupt) }); s.LastError() != errInterrupted.Error() {
			t.Errorf("the last error is %q", s.LastError())
		}
		list, err := Recorded(t.Context(), w.Log)
		check(t, err)
		var got []string
		for _, b := range slices.Backward(list.Backups) {
			got = append(got, time.UnixMicro(b.AtUs).Sub(start).String()+" "+b.By)
		}
		if want := []string{"0s (schedule)", "1h0m0s (schedule)", "1h30m0s anna"}; !slices.Equal(got, want) {
			t.Errorf("got the backups %q, want %q", got, want)
		}
	})
}

func TestScheduleReportsDamageToTheChainUntilItIsRepaired(t *testing.T) {
	w, to, blocks := threeBackups(t)
	check(t, os.Remove(blocks[1]))
	s, err := NewSchedule(t.Context(), ScheduleConfig{
		Destination: to, Chain: w, Logger: slog.New(slog.DiscardHandler), Source: func(string) Source { return w.world },
	})
	check(t, err)
	w.chain = nil
	for range 2 {
		s.backUp(t.Context(), scheduleCaller)
		if !strings.Contains(s.LastError(), "block 2 of 6") {
			t.Errorf("the last error is %q, want the damage", s.LastError())
		}
	}
	w.chain = w
	s.backUp(t.Context(), scheduleCaller)
	if s.LastError() != "" {
		t.Errorf("after the repair, the last error is %q", s.LastError())
	}
}
