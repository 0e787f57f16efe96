package host

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors/crew"
)

// A mailbox is an [actor.Mailbox] that occupies one allocation and usually allocates nothing per
// message. The library's mailbox consists of six allocations and makes two per message, which
// causes cache misses when thousands of actors are active. A mailbox has no size limit; its senders
// must bound it.
type mailbox struct {
	start   func(crew.Job)
	invoker actor.MessageInvoker

	mu        sync.Mutex // guards the fields below
	running   bool       // Run has been scheduled and has not found the mailbox empty yet
	suspended bool       // the actor has failed, and gets only system messages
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

// Run passes messages to the actor until none is left.
func (m *mailbox) Run() {
	for {
		message, system := m.next()
		if message == nil {
			return
		}
		m.invoke(message, system)
	}
}

// next returns the next message, system messages first. If it returns nil, the mailbox is no longer
// running.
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

// withMailbox gives an actor a mailbox that is scheduled by start.
func withMailbox(start func(crew.Job)) actor.PropsOption {
	return actor.WithMailbox(func() actor.Mailbox { return &mailbox{start: start} })
}
