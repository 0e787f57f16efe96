package consensus

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowValidatorsAgree uses validators that take fewer frames per second than a new ballot repeats.
// If the repeats kept their rate, the queues would grow faster than the timeouts of the rounds.
func TestSlowValidatorsAgree(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.perFrame = beat / 20
		s.boot()
		s.await(s.submit())
		s.await(s.submit())
		s.judge()
	})
}

// TestLongOutageEndsPromptly checks that the repeats of a long ballot remain frequent enough to repair
// the links.
func TestLongOutageEndsPromptly(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.boot()
		s.only(func(_, _ int, f frame) bool { return voteIn(f) == nil })
		tx := s.submit()
		time.Sleep(beat)
		s.only(func(int, int, frame) bool { return false })
		time.Sleep(30 * beat)
		s.only(nil)
		if !s.within(3*beat, func() bool { return s.committed(tx) }) {
			t.Error("there is no block three heartbeats after the outage")
		}
	})
}

func TestPollsBackOffWhilePeersAnswerLate(t *testing.T) {
	t.Parallel()
	for name, validator := range map[string]bool{"validator": true, "observer": false} {
		t.Run(name, func(t *testing.T) {
			play(t, 4, func(s *stage) {
				const late, all = 5, 10 // polls
				began := make(chan time.Time, all)
				s.onPoll = func(ctx context.Context) {
					if len(began) < all {
						began <- time.Now()
					}
					if len(began) <= late {
						<-ctx.Done()
					}
				}
				p := s.players[playerA]
				if !validator {
					p = s.add(len(s.players))
				}
				s.start(p)
				if !s.within(100*beat, func() bool { return len(began) == all }) {
					t.Fatalf("only %d polls were made", len(began))
				}
				var intervals []int // in heartbeats, without the time that a poll waits
				last := <-began
				for i := range all - 1 {
					next := <-began
					if i < late {
						last = last.Add(beat)
					}
					intervals = append(intervals, int(next.Sub(last).Round(beat)/beat))
					last = next
				}
				if want := []int{2, 4, 8, 8, 8, 4, 2, 1, 1}; !slices.Equal(intervals, want) {
					t.Errorf("the polls were %v heartbeats apart, want %v", intervals, want)
				}
			})
		})
	}
}

// TestOnlyAValidatorPollsAfterAnAnnouncement announces old blocks to an observer. Only a poll can reveal
// the later ones, which a new validator must know before it votes.
func TestOnlyAValidatorPollsAfterAnAnnouncement(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.boot()
		s.await(s.submit())
		election := validatorsTx(testSet(2, 0, 1, 2, 3, 4))
		s.must(s.players[playerA].engine.Submit(t.Context(), election))
		s.await(election)
		s.await(s.submit())

		observer := s.add(4)
		s.only(func(from, to int, _ frame) bool { return from != observer.number && to != observer.number })
		s.boot() // The observer's first poll finds nobody. No time passes, so no other is due.
		s.only(nil)
		for _, step := range []struct{ announced, want uint64 }{{announced: 1, want: 1}, {announced: 2, want: 3}} {
			observer.engine.Heard(step.announced)
			synctest.Wait()
			if got := observer.engine.Height(); got != step.want {
				t.Errorf("after the announcement of block %d it is at block %d, want %d", step.announced, got, step.want)
			}
		}
	})
}
