// Package referee recomputes chunks to decide disputes between workers and to check accepted
// results.
//
// A whole chunk runs on one of the operator's trusted workers if one is connected, and otherwise in
// a local sandbox, within a budget of CPU time per minute. For a GPU kernel that is too expensive
// to repeat, the referee computes only a few workgroups, using the algorithms of package dispute.
//
// The referee only reports its findings. The job entity decides when a ruling is needed and how it
// affects the verdict.
//
// This package is not offered to other programs, and may change in any release.
package referee
