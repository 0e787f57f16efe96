// Package demo tests the demo command in each of its modes: one orchestrator, a log server, a
// cluster and a federation. It also checks that an interrupted demo leaves no process behind.
package demo
