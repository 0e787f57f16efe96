package tasktable

import (
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
)

// scene runs a table on a simulated clock, and collects its actions.
type scene struct {
	*testing.T
	table   Table
	now     time.Time
	actions []timedAction
}

type timedAction struct {
	Action
	at time.Duration // since epoch
}

// newScene returns a scene whose worker is admitted, and has reported the given tokens.
func newScene(t *testing.T, held ...uint64) *scene {
	s := &scene{T: t, table: Table{Config: testConfig}, now: epoch}
	s.connect(held...)
	return s
}

func (s *scene) step(events ...Event) {
	for _, e := range events {
		for _, a := range s.table.Step(e, s.now, nil) {
			s.actions = append(s.actions, timedAction{Action: a, at: s.now.Sub(epoch)})
		}
	}
}

func (s *scene) connect(held ...uint64) {
	s.step(Connected{Began: s.now, Held: held, Clustered: true, Proven: true, MayRun: anyPool}, Profiled{Cores: 1}, Admitted{})
}

// breakConnection ends the connection with a grace period of one second.
func (s *scene) breakConnection() {
	s.step(Disconnected{Grace: Grace{Until: s.now.Add(time.Second), Reason: socketDropped}, Reason: socketDropped})
}

func (s *scene) send(t actors.Task) {
	s.step(Deliver{Task: t}, Writable{Space: 1}, Loaded{Token: t.Token})
}

func (s *scene) sleep(d time.Duration) {
	end := s.now.Add(d)
	for wake := s.table.Wake(); !wake.IsZero() && !wake.After(end); wake = s.table.Wake() {
		s.now = latest(s.now, wake)
		s.step(Tick{})
	}
	s.now = end
}

// all returns the actions of one kind so far.
func (s *scene) all(kind Kind) []timedAction {
	return slices.DeleteFunc(slices.Clone(s.actions), func(a timedAction) bool { return a.Kind != kind })
}

func (s *scene) expectState(token uint64, want State) {
	s.Helper()
	if got := s.table.State(token); got != want {
		s.Errorf("task %d is %s, want %s", token, got, want)
	}
}

func ack(tokens ...uint64) Acked { return Acked{Tokens: tokens} }

func result(token uint64) Result { return Result{Token: token, MayRun: anyPool} }

// An acknowledgement whose result arrives first is dropped. All others are forwarded after the same delay, or when the
// connection ends.
func TestTaskAcksAreDelayedUntilResultOrTimeout(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	add := func(token uint64, timeout time.Duration) {
		s.send(actors.Task{Token: token, AckDeadlineUs: s.now.Add(timeout).UnixMicro()})
		s.step(ack(token))
	}
	add(1, time.Minute)
	add(2, time.Minute)
	s.sleep(20 * time.Millisecond)
	add(3, time.Minute)
	add(4, time.Second) // Its deadline is too close for a delay.
	s.step(result(1), result(5))
	if got := s.all(Record); len(got) != 1 || got[0].Timing.SinceAck != 20*time.Millisecond {
		t.Errorf("the results to record are %+v, want that of task 1 after 20 ms", got)
	}
	s.sleep(time.Second)
	add(6, time.Minute)
	s.breakConnection()
	type forwarded struct {
		token uint64
		at    time.Duration // arrival time
		after time.Duration // delay until it was forwarded
	}
	var got []forwarded
	for _, a := range s.all(RecordAck) {
		got = append(got, forwarded{a.Task.Token, a.At.Sub(epoch), a.at - a.At.Sub(epoch)})
	}
	want := []forwarded{
		{4, 20 * time.Millisecond, 0},
		{2, 0, ackDelay},
		{3, 20 * time.Millisecond, ackDelay},
		{6, time.Second + 20*time.Millisecond, 0},
	}
	if !slices.Equal(got, want) {
		t.Errorf("forwarded %v, want %v", got, want)
	}
	if n := len(s.table.acks); n > 0 {
		t.Errorf("%d acknowledgements are still queued after the connection has ended", n)
	}
}

// A worker returns a result every millisecond, from a queue of 200 tasks. Task 0 never finishes.
func TestAcksOfTinyTasksInALongQueueAreNotRecorded(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	const queue = 200
	for token := range uint64(1000) {
		s.send(testTask(token, s.now))
		s.step(ack(token))
		if token > queue {
			s.step(result(token-queue), Settled{Token: token - queue})
			s.sleep(time.Millisecond)
		}
	}
	if got := s.all(RecordAck); len(got) != 1 || got[0].Task.Token != 0 || got[0].at != maxAckDelay {
		t.Errorf("%d acknowledgements were recorded, want only that of task 0 after %s", len(got), maxAckDelay)
	}
}

// A slot that is loaded again after an outage of the log delivers its task again, without the acknowledgement.
func TestRepeatedAckKeepsItsTime(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	task := testTask(1, s.now)
	s.send(task)
	s.step(ack(1))
	s.sleep(3 * time.Second)
	s.step(Deliver{Task: task, Origin: Restored})
	if got := s.all(RecordAck); len(got) != 2 || !got[1].At.Equal(epoch) {
		t.Errorf("the acknowledgements are %+v, want two with the original time", got)
	}
}

func TestOnlyTasksThatCameWithTheWorkerSurviveARecallForAbsence(t *testing.T) {
	t.Parallel()
	restore := func(acked bool) Deliver {
		task := testTask(1, epoch)
		task.Acked = acked
		return Deliver{Task: task, Origin: Restored}
	}
	for name, c := range map[string]struct {
		held   []uint64
		events []Event
		want   State
	}{
		"resumed":                {held: []uint64{1}, events: []Event{restore(true)}, want: Resumed},
		"resumed unacknowledged": {held: []uint64{1}, events: []Event{restore(false)}, want: Resumed},
		"unclaimed":              {held: []uint64{1}, want: Unclaimed},
		"unacknowledged":         {events: []Event{restore(false)}, want: Lapsed},
		"restored":               {events: []Event{restore(true)}, want: Lapsed},
		"taken for sending":      {events: []Event{restore(true), Writable{Space: 1}}, want: Lapsed},
		"sent again":             {events: []Event{restore(true), Writable{Space: 1}, Loaded{Token: 1}, ack(1)}, want: Lapsed},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, c.held...)
			s.step(c.events...)
			s.step(Recall{Token: 1, Reason: Absent})
			s.expectState(1, c.want)
			if cancelled := len(s.all(Cancel)) > 0; cancelled != (c.want == Lapsed) {
				t.Errorf("cancelled: %t", cancelled)
			}
			s.sleep(time.Hour) // The slot has no timer for the task, so the table must end it.
			if n := len(s.all(Cancel)); n != 1 {
				t.Errorf("the task was cancelled %d times, want once", n)
			}
		})
	}
}

// A worker may sleep for long, so only the time for which it is connected counts.
func TestLapsedTaskGetsItsTimeLimitOnce(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.send(testTask(1, s.now))
	for range 3 {
		s.breakConnection()
		s.sleep(24 * time.Hour)
		s.expectState(1, Lapsed)
		s.connect(1)
		s.sleep(3 * time.Second)
		s.expectState(1, Resumed)
	}
	other := s.table.tasks[1].forTransfer()
	if other.ExecutionTimeoutMs != 4000 { // The time on the current connection is added when that ends.
		t.Errorf("another gateway would allow %d ms", other.ExecutionTimeoutMs)
	}
	s.sleep(2 * time.Second) // This completes the limit of 10 s and the margin.
	s.expectState(1, Cancelled)
}

func TestRecallDuringAHandshakeStopsATaskInTransit(t *testing.T) {
	t.Parallel()
	s := &scene{T: t, now: epoch}
	until := s.now.Add(time.Minute)
	s.step(
		Authenticated{Until: until, Held: []uint64{1}, Clustered: true},
		Recall{Token: 1},
		Recall{Token: 2},
		Deliver{Task: testTask(1, s.now), Origin: Transferred, Grace: Grace{Until: until}},
		Deliver{Task: testTask(2, s.now), Origin: Transferred, Grace: Grace{Until: until}},
	)
	s.connect(1)
	if resumed := s.all(Welcome)[0].Tokens; len(resumed) > 0 || s.table.InFlight() > 0 {
		t.Errorf("the worker resumes %v, and has %d tasks", resumed, s.table.InFlight())
	}
}

func TestCancelledTasksAreBounded(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for token := range uint64(3 * maxCancelled) {
		s.send(testTask(token, s.now))
		s.step(ack(token), Recall{Token: token})
	}
	if n := len(s.table.tasks) + len(s.table.unstarted) + len(s.table.acks); n > maxCancelled {
		t.Errorf("the table has %d entries", n)
	}
	s.sleep(cancelledTTL)
	s.breakConnection()
	if !s.table.Empty() {
		t.Errorf("%d tasks are left", len(s.table.tasks))
	}
}

// The worker's other results wait behind the copy, so its upload must extend their deadlines.
func TestCopyOfAResultIsExpectedAfterTheResultIsSettled(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.send(actors.Task{Token: 1, AckDeadlineUs: s.now.Add(time.Minute).UnixMicro()})
	s.step(ack(1), result(1))
	s.breakConnection()
	s.connect(1)
	s.step(Settled{Token: 1}, Uploading{Token: 1})
	if !s.table.UploadExpected() {
		t.Error("the copy is not expected")
	}
	s.step(Uploading{Token: 1})
	if s.table.UploadExpected() {
		t.Error("a second copy is expected")
	}
}
