// Package segment runs a long chunk as a chain of short jobs.
//
//	chunk --> segment 0 --state--> segment 1 --state--> ... --> segment n --> result
//
// The chunk's job has segment_fuel, and no slots. For its pipeline, for reuse and for the sample it is a job like any
// other. Each segment is an ordinary job too, which workers compute, vote on and are paid for. Its output is the
// program's state, and the next segment's input; see package framing. A segment begins only when the previous one has
// its verdict, so a dispute concerns one segment.
//
// This package is pure. A [Chain] is the part of the job's state that lists the segments, and step.go derives the next
// one from it. Package job makes the decisions, and actors/host/internal/chains submits the segments.
//
// # Invariants
//
//   - The output and the fuel of a chain equal those of an uninterrupted run.
//   - The ID of the next segment follows from the job's facts, so a restart finds the same job again.
//   - One wrong state spoils the chunk. The referee therefore checks a chunk from its input, with the same steps as the
//     workers. It blames only the first segment that differs, because the later workers have computed correctly from a
//     wrong state.
//   - A job holds only the states that it may need again (keep.go), so its storage does not grow with its length.
//     Nothing is continued with another program or length. After a crash, which may be the effect of a forged state,
//     only a job with more memory continues, from a state that it would have computed too (takeover.go).
//
// # Long segments
//
// A program may be unable to stop in time. A segment that runs out of fuel for that reason is repeated with more. A
// large state makes segments last for hours (length.go). A segment's timeout therefore follows from its fuel.
// The policy's max_execution_timeout_ms limits it only while the chunk saves its states in time, and only if that
// leaves a fast worker the usual slack.
//
// # Placement
//
// Every draw of workers is a chance for colluders, so [Chain.Place] names the workers of the last segment again, and
// adds replicas to a chunk that changes hands (placement.go). The margin rises with each added replica. If the fleet
// has too few workers for that, one segment waits for 30 seconds and goes to the referee. The chunk then continues with
// the workers that it has, and tries again after eight times as many replacements.
//
// A segment with a large state needs the third replica itself as soon as it has changed hands ([Margin]). Its job asks for
// that replica when two results agree, and accepts those two if no other worker is eligible for 30 seconds.
//
// Package dispatch decides how long a segment waits for such a worker, also across the members of a cluster:
//
//	the worker                         the segment waits
//	is busy                            for four segment lengths, and then until four fifths of the networks,
//	                                   or any worker of a small fleet, have a free credit
//	asks for no tasks                  for two segment lengths, from 10 seconds to 5 minutes
//	is not back after a restart        for the policy's reconnect_grace
//	is absent, with a large state      for about one segment length since it was last seen, and a day at most
//	has left, drains, is late, is      not at all; in a cluster up to 4 seconds
//	distrusted or no longer qualifies
//
// Segments compete under the tenants' shares and priorities, and at equal priority a chunk that has begun comes first.
// A network uses its turn once for a chunk. While workers come and go, one that has received more segments than its
// weight can compute is left out of the draws. A segment that is handed back counts four times, so that dropping out
// frees no share. So does one whose worker leaves, if half of the fleet has been connected for 16 segments.
//
// This package is not offered to other programs, and may change in any release.
package segment
