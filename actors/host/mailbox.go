package host

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors/crew"
)

// mailbox is an [actor.Mailbox] in one piece of memory that allocates nothing for a message. The library's is six pieces and
// allocates twice, and with thousands of actors at work none of them is in the processor's cache. Senders bound it.
type mailbox struct {
	start   func(crew.Job)
	invoker actor.MessageInvoker

	mu        sync.Mutex // guards what follows
	running   bool       // Run was started and has not found it empty yet
	suspended bool       // the actor has failed: only its supervisor is heard
	user      crew.Line[any]
	system    crew.Line[any]
}

func (m *mailbox) RegisterHandlers(invoker actor.MessageInvoker, _ actor.Dispatcher) {
	m.invoker = invoker
}

func (m *mailbox) Start()                        {}
func (m *mailbox) PostUserMessage(message any)   { m.post(&m.user, message) }
func (m *mailbox) PostSystemMessage(message any) { m.post(&m.system, message) }

func (m *mailbox) UserMessageCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.user.Len()
}

func (m *mailbox) post(to *crew.Line[any], message any) {
	m.mu.Lock()
	to.Push(message)
	idle := !m.running
	m.running = true
	m.mu.Unlock()
	if idle {
		m.start(m)
	}
}

// Run hands messages to the actor until none is left.
func (m *mailbox) Run() {
	for {
		message, system := m.next()
		if message == nil {
			return
		}
		m.invoke(message, system)
	}
}

// next takes a message, those of the system first. Nil ends the run.
func (m *mailbox) next() (message any, system bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.system.Len() > 0 {
		switch message := m.system.Pop().(type) {
		case *actor.SuspendMailbox:
			m.suspended = true
		case *actor.ResumeMailbox:
			m.suspended = false
		default:
			return message, true
		}
	}
	if !m.suspended && m.user.Len() > 0 {
		return m.user.Pop(), false
	}
	m.running = false
	return nil, false
}

func (m *mailbox) invoke(message any, system bool) {
	defer func() {
		if r := recover(); r != nil {
			m.invoker.EscalateFailure(r, message)
		}
	}()
	if system {
		m.invoker.InvokeSystemMessage(message)
		return
	}
	m.invoker.InvokeUserMessage(message)
}

// withMailbox gives an actor a mailbox that start runs.
func withMailbox(start func(crew.Job)) actor.PropsOption {
	return actor.WithMailbox(func() actor.Mailbox { return &mailbox{start: start} })
}

// runAlone gives a mailbox a goroutine of its own, for an actor that waits for the log.
func (h *Host) runOnOwnGoroutine(m crew.Job) { h.pool.Go(m.Run) }

// idleGoroutines is how many wait for a mailbox to run.
const idleGoroutines = 1024
