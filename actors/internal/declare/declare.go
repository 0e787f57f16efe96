// Package declare is the form in which an entity type declares its streams, facts and commands to the rest of the
// system: the rules version that introduced each, the content that it refers to, and the secrets that it holds.
//
// Each entity package has its declaration in declaration.go. Package catalog collects them and answers questions
// about any fact or command, so that the host, deletion, redaction and the audit keep no lists of their own.
//
// The zero value of every optional field is right for a message that has no content and no secrets.
package declare

import (
	"errors"
	"reflect"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An Entity declares an entity type.
type Entity struct {
	// ValidID reports whether Shardy can have generated the ID. Other applications may share the database, and a
	// stream with any other ID is theirs. The answer selects the leaves of the log's Merkle tree, so it MUST NOT
	// change for an ID that a log may already contain: members of different releases would sign different trees.
	ValidID func(id string) bool
	// ShardKey returns the text whose hash selects the entity's shard. If it is nil, that is the ID.
	ShardKey func(id string) string
	// Unsharded is set if processes may write the streams without owning a shard.
	Unsharded bool
	// Snapshot is set if loading can start at a fact that holds the whole state.
	Snapshot *Snapshot
	// LargeFacts is set if facts may be too large to be cached for the readers of the log.
	LargeFacts bool

	Facts    []AnyFact
	Commands []AnyCommand
	// Refusals holds the errors that callers test for with errors.Is. A command may be decided by another member of a
	// cluster, and the key then identifies its error, so a key MUST NOT change.
	Refusals map[string]error
}

// A Snapshot declares a fact that holds the whole state of its entity.
type Snapshot struct {
	Fact   proto.Message
	Within int // the number of records at the end of a stream among which there is a snapshot
}

// A Fact declares the fact with the message type M, such as *eventv1.JobSubmitted.
type Fact[M proto.Message] struct {
	// Rules is the rules version that introduced the fact.
	Rules uint32
	// Content returns the content that the fact begins to use, and that must therefore not be erased. It is nil if the
	// fact only repeats references of earlier facts of the same job or pipeline. id is the entity's.
	Content func(id string, fact M) Content
	// Secrets returns the fields that some readers must not see.
	Secrets func(M) Secrets
	// Describe returns one line for lists of events. It is nil if package narrate describes the fact, which can also
	// link to other entities.
	Describe func(M) string
}

// A Command declares the command with the message type M, such as *eventv1.SubmitJob.
type Command[M proto.Message] struct {
	// Rules is the rules version that introduced the command.
	Rules uint32
	// Earlier says what becomes of the command while a cluster still decides under an earlier version.
	Earlier Fallback
	// Downgrade removes from the command the fields that the given, earlier rules version lacks. If the command would
	// then mean something else, it returns an error, usually ErrUpgrading or ErrSkipped.
	Downgrade func(cmd M, rules uint32) error
	// UsesPools reports whether the command concerns pools. A member that does not know them would ignore the pool of
	// a submission and give private work to any worker, so this is checked again whenever the command is forwarded.
	UsesPools func(M) bool

	// AddsNoContent reports that the log already refers to all content that the command names. Any other command
	// waits, before it is forwarded to another member, until this process's content is durable.
	AddsNoContent func(M) bool
	// Secrets returns the fields that some readers must not see. Commands are recorded with their facts.
	Secrets func(M) Secrets

	// Role says how the command affects the life of its entity.
	Role Role
	// KeepsTime is set if the command's time begins or ends a measurement. Any other command gets a new time when it is
	// retried after an outage of the log.
	KeepsTime bool
	// RepeatsNoEffects reports that a finished entity which is loaded for the command need not repeat its effects.
	RepeatsNoEffects func(M) bool
}

// Always is the predicate that holds for every message of a type.
func Always[M proto.Message](M) bool { return true }

// A Fallback says what becomes of a command that some members of a cluster do not know yet.
type Fallback uint8

const (
	// Refuse fails the command with ErrUpgrading.
	Refuse Fallback = iota
	// Skip reports success without sending the command, which only saves time.
	Skip
	// Send sends the command anyway. It suits one that follows from a decision under the new version: all members knew
	// that version, even if this process has just started and has not learnt of them yet.
	Send
)

var (
	// ErrUpgrading is the refusal of a command that some members of the cluster would misunderstand.
	ErrUpgrading = errors.New("this is not possible until all members of the cluster are upgraded")
	// ErrSkipped says that a command is not sent, and that its sender is told of no error.
	ErrSkipped = errors.New("the command is skipped until all members of the cluster are upgraded")
)

// A Role says how a command affects the life of its entity. The host uses it to avoid reads of the log.
type Role uint8

const (
	// Changes is the role of an ordinary command.
	Changes Role = iota
	// Creates is the role of a command that usually goes to an entity without a stream.
	Creates
	// Reopens is the role of a command that only asks for the pending effects to be repeated.
	Reopens
	// Cancels is the role of a command with which a finished entity cancels one of its children.
	Cancels
)

// An AnyFact is a Fact of any message type.
type AnyFact interface {
	// Erase returns a nil message of the fact's type, and a declaration whose functions take such messages.
	Erase() (proto.Message, Fact[proto.Message])
}

// An AnyCommand is a Command of any message type.
type AnyCommand interface {
	// Erase is like that of AnyFact.
	Erase() (proto.Message, Command[proto.Message])
}

// Erase implements AnyFact.
func (f Fact[M]) Erase() (proto.Message, Fact[proto.Message]) {
	erased := Fact[proto.Message]{Rules: f.Rules, Secrets: erase(f.Secrets), Describe: erase(f.Describe)}
	if f.Content != nil {
		erased.Content = func(id string, m proto.Message) Content { return f.Content(id, m.(M)) }
	}
	var message M
	return message, erased
}

// Erase implements AnyCommand.
func (c Command[M]) Erase() (proto.Message, Command[proto.Message]) {
	erased := Command[proto.Message]{
		Rules:            c.Rules,
		Earlier:          c.Earlier,
		UsesPools:        erase(c.UsesPools),
		AddsNoContent:    erase(c.AddsNoContent),
		Secrets:          erase(c.Secrets),
		Role:             c.Role,
		KeepsTime:        c.KeepsTime,
		RepeatsNoEffects: erase(c.RepeatsNoEffects),
	}
	if c.Downgrade != nil {
		erased.Downgrade = func(m proto.Message, rules uint32) error { return c.Downgrade(m.(M), rules) }
	}
	var message M
	return message, erased
}

func erase[M proto.Message, R any](f func(M) R) func(proto.Message) R {
	if f == nil {
		return nil
	}
	return func(m proto.Message) R { return f(m.(M)) }
}

// Body returns the message that a command holds, or nil if it has no kind. A command from outside may have a kind but
// no message, and Body then returns an empty one, so that the declared functions never receive nil.
func Body(cmd *eventv1.Command) proto.Message {
	if cmd.GetKind() == nil {
		return nil
	}
	body := reflect.ValueOf(cmd.Kind).Elem().Field(0) // A oneof's wrapper is a struct with one field.
	if body.IsNil() {
		body = reflect.New(body.Type().Elem())
	}
	return body.Interface().(proto.Message)
}
