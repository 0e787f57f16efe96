package actors

import (
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Rules is the current version of the decision code. It is recorded in every event envelope. A
// change to the result of any Decide function MUST increment it and keep the old function in
// [EntityType.Versions]; otherwise an audit cannot replay old logs.
//
// In version 2, results that violate their job's output constraints take part in the vote, and a
// job's policy can limit the output. Commands of version 1 use neither feature and are decided by
// the same code.
//
// Version 3 adds allowances: if a job's policy sets a budget of wrong results, a random draw after
// the vote may select the job for a check by the referee. Jobs of older versions have no such
// budget.
//
// Version 4 adds pipelines that accept chunks while they run, reuse verdicts, reduce and resume. It
// also adds spare replicas and the quarantine of workers. Each needs a command or a field that older
// versions lack. It also changes the worker's decisions on chunk sizes and slow tasks, for which
// that entity keeps the old function.
//
// Version 5 adds the recorded delivery of corrections, slots that fail for lost content, and claims for a pipeline.
// A pipeline handles late reports differently, and a module that was refused for lack of resources is tried again.
//
// Version 6 adds the referee's sample of a pipeline. The referee's findings name the workers that it has caught.
// A slot does not count a worker's ordinary departure as a failed attempt, and may accept a late result.
//
// Version 7 lets the referee check the fuel that a result claims before the result is accepted. A sample covers
// failed chunks, whose jobs record what it refutes, and a completed pipeline can be checked again. A job can run in
// segments.
//
// Version 8 lets a deletion end as incomplete, and a later one retry it. Deleting a dead letter discards it, and a
// deletion can name the time at which its work was submitted, which a pipeline therefore records. A round of erasure can
// record the deletion's totals.
// A pipeline stores the description of a sweep's table, and can retry omitted chunks after its completion. A stage in
// segments reuses the verdicts of its ordinary module. A slot waits for a worker that has saved its task.
// A pipeline can defer a first check that takes hours.
const Rules = 8

// ErrUnknownFact is returned by Evolve for a fact that the entity type does not know, such as one
// in a stream written by newer code.
var ErrUnknownFact = errors.New("fact is unknown to this entity type")

// ErrUnknownCommand is returned by Decide for a command that the entity type does not handle.
var ErrUnknownCommand = errors.New("command is unknown to this entity type")

// ErrUndecidable is returned by Decide if this build does not have the rules version of a recorded
// decision.
var ErrUndecidable = errors.New("rules version is not available")

// A Decision is the result of a command. Its Facts are appended atomically. Effects is set only in
// decisions without facts, such as the response to a duplicate command or to a command that only
// requests effects. All other effects are derived from the facts by React.
type Decision struct {
	Facts   []events.Fact
	Effects []Effect
	Reply   any
}

// A DecideFunc is the pure decision function of an entity type. If it returns an error, the command
// is refused and nothing is written.
type DecideFunc[S any] func(S, *eventv1.Command) (Decision, error)

// An EntityType defines the behaviour of one kind of entity, whose state has type S.
type EntityType[S any] struct {
	Name string // prefix of its stream names
	// Declaration describes the type's streams, facts and commands to the rest of Shardy. Other programs leave it nil.
	Declaration *declare.Entity
	Zero        func(id string) S
	// Versions maps a rules version to the decision function that applies from that version on. It
	// always contains version 1.
	Versions map[uint32]DecideFunc[S]
	Evolve   func(S, events.Fact) (S, error)
	// React returns the effects of the facts. It is called with nil facts when the entity has just
	// been loaded, and must then repeat all pending effects. React is nil if the entity type has no
	// effects.
	React func(S, []events.Fact) []Effect
	// Done reports whether the entity has no pending effects and expects no command, so that it may
	// be evicted from memory. If Done is nil, the entity may always be evicted.
	Done func(S) bool
}

// An Entity is an instance of an [EntityType], with the type of its state erased.
type Entity interface {
	// Decide MUST NOT change the entity.
	Decide(rules uint32, cmd *eventv1.Command) (Decision, error)
	Evolve(f events.Fact) error
	React(facts []events.Fact) []Effect
	Done() bool
	// State returns the entity's state, for callers that know its type.
	State() any
	// Look returns a pointer to the state, which avoids a copy. The caller must read it
	// immediately, and must neither retain nor modify it.
	Look() any
}

// A Kind is an [EntityType] with the type of its state erased.
type Kind interface {
	Prefix() string
	Open(id string) Entity
}

// Prefix returns the entity type's name, which is the prefix of its stream names.
func (r *EntityType[S]) Prefix() string { return r.Name }

// Open returns a new entity in its zero state.
func (r *EntityType[S]) Open(id string) Entity { return &entity[S]{entityType: r, state: r.Zero(id)} }

type entity[S any] struct {
	entityType *EntityType[S]
	state      S
}

func (e *entity[S]) Decide(rules uint32, cmd *eventv1.Command) (Decision, error) {
	decide, ok := e.entityType.Versions[rules]
	for v := rules; !ok && v > 1 && rules <= Rules; { // Fall back to the latest version in which this type changed.
		v--
		decide, ok = e.entityType.Versions[v]
	}
	if !ok {
		return Decision{}, fmt.Errorf("%w: %s rules %d", ErrUndecidable, e.entityType.Name, rules)
	}
	return decide(e.state, cmd)
}

func (e *entity[S]) Evolve(f events.Fact) error {
	next, err := e.entityType.Evolve(e.state, f)
	if err != nil {
		return err
	}
	e.state = next
	return nil
}

func (e *entity[S]) React(facts []events.Fact) []Effect {
	if e.entityType.React == nil {
		return nil
	}
	return e.entityType.React(e.state, facts)
}

func (e *entity[S]) Done() bool { return e.entityType.Done == nil || e.entityType.Done(e.state) }
func (e *entity[S]) State() any { return e.state }
func (e *entity[S]) Look() any  { return &e.state }

// An Address identifies an entity. Room is the name of its entity type.
type Address struct {
	Room string
	ID   string
}

// Stream returns the name of the entity's stream in the log.
func (a Address) Stream() string { return a.Room + "-" + a.ID }

// These are the names of the entity types.
const (
	JobType        = "job"
	AssignmentType = "assignment"
	WorkerType     = "worker"
	PipelineType   = "pipeline"
	DeletionType   = "deletion"
	ModuleType     = "module"
	PolicyType     = "policy"
	TenantType     = "tenant"
	PoolType       = "pool"
	ShardType      = "shard"
	ClusterType    = "cluster"
	AllowanceType  = "allowance"
	ContentType    = "content"
	DeploymentType = "deployment"
	TokenType      = "token"
	ReloadType     = "reload"
	RuntimeType    = "runtime"
)

// RuntimesAddress is the address of the entity that holds all runtimes.
var RuntimesAddress = Address{Room: RuntimeType, ID: "all"}
