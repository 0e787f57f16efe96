package host

import (
	"log/slog"
	"slices"
	"sync"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors/crew"
)

// Every message is delivered once and in its sender's order, and none is delivered between a panic
// and the restart.
func TestMailboxSurvivesActorFailures(t *testing.T) {
	t.Parallel()
	const senders, each = 4, 2000
	system := NewSystem(slog.New(slog.DiscardHandler))
	defer system.Shutdown()
	received := make([][]int, senders) // needs no lock, because the actor handles one message at a time
	failed := false
	pid := system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch m := ctx.Message().(type) {
		case *actor.Started:
			failed = false
		case [2]int:
			if failed {
				t.Errorf("%v was delivered before the restart", m)
			}
			received[m[0]] = append(received[m[0]], m[1])
			if failed = m[1] == each/2; failed {
				panic("on purpose")
			}
		}
	}, withMailbox(func(m crew.Job) { go m.Run() })))
	var wg sync.WaitGroup
	for sender := range senders {
		wg.Go(func() {
			for i := range each {
				system.Root.Send(pid, [2]int{sender, i})
			}
		})
	}
	wg.Wait()
	if err := system.Root.PoisonFuture(pid).Wait(); err != nil {
		t.Fatal(err)
	}
	for sender, list := range received {
		if len(list) != each || !slices.IsSorted(list) {
			t.Errorf("%d messages of sender %d, in order: %v", len(list), sender, slices.IsSorted(list))
		}
	}
}

func TestASuspendedMailboxKeepsItsMessages(t *testing.T) {
	t.Parallel()
	m := &mailbox{start: func(crew.Job) {}}
	m.PostUserMessage("order")
	m.PostSystemMessage(&actor.SuspendMailbox{})
	if got, _ := m.next(); got != nil {
		t.Fatalf("the suspended mailbox returned %v", got)
	}
	m.PostSystemMessage(&actor.ResumeMailbox{})
	if got, _ := m.next(); got != "order" {
		t.Fatalf("the resumed mailbox returned %v, want the queued message", got)
	}
}
