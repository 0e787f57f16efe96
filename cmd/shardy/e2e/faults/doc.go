// Package faults injects faults into a single orchestrator, its workers and its log server: kill
// -9, paused processes, silent networks and full disks.
package faults
