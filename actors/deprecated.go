package actors

// Room is the former name of [EntityType]. It is a separate type because the API compatibility
// check does not recognise an alias of a generic type.
//
// Deprecated: Use [EntityType].
type Room[S any] EntityType[S]

// Prefix returns the prefix of the entity type's stream names.
func (r *Room[S]) Prefix() string { return r.Name }

// Open returns a new entity in its zero state.
func (r *Room[S]) Open(id string) Entity { return (*EntityType[S])(r).Open(id) }

// These are the former names of the entity type constants.
//
// Deprecated: Use [JobType] and the other constants that end in Type.
const (
	JobRoom        = JobType
	AssignmentRoom = AssignmentType
	WorkerRoom     = WorkerType
	PipelineRoom   = PipelineType
	ModuleRoom     = ModuleType
	PolicyRoom     = PolicyType
	ShardRoom      = ShardType
	ClusterRoom    = ClusterType
	AllowanceRoom  = AllowanceType
)
