package actors

// Room is the former name of [EntityType].
//
// Deprecated: Use [EntityType].
type Room[S any] = EntityType[S]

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
