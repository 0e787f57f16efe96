version: v2
plugins:
  - local: ["go", "tool", "-modfile=tools.mod", "protoc-gen-go"]
    out: .
    opt: paths=source_relative
  - local: ["go", "tool", "-modfile=tools.mod", "protoc-gen-connect-go"]
    out: .
    opt:
      - paths=source_relative
      - simple=true
  - local: ["go", "tool", "-modfile=tools.mod", "protoc-gen-go-vtproto"] # fast encoders for the messages that every job writes; see events/marshal.go
    out: .
    types:
      - shardy.event.v1.SubmitJob
      - shardy.event.v1.JobSubmitted
      - shardy.event.v1.DispatchSlot
      - shardy.event.v1.AssignmentDispatched
      - shardy.event.v1.ReturnResult
      - shardy.event.v1.ResultReturned
      - shardy.event.v1.RecordReplica
      - shardy.event.v1.ReplicaReturned
      - shardy.event.v1.TaskVerified
    opt:
      - paths=source_relative
      - features=marshal+size
  - local: ["go", "tool", "-modfile=tools.mod", "protoc-gen-go-vtproto"] # the same for the log server's appends; see events/esdbserver/frame.go
    out: .
    types:
      - shardy.esdb.v1.BatchAppendRequest
      - shardy.esdb.v1.BatchAppendResponse
      - shardy.esdb.v1.Status
      - shardy.esdb.v1.Position
      - shardy.esdb.v1.StreamIdentifier
      - shardy.esdb.v1.UUID
      - shardy.esdb.v1.Empty
    opt:
      - paths=source_relative
      - features=marshal_strict+size+unmarshal
