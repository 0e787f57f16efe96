// Package examplecmd implements the example commands, which list, run and export the built-in example workloads.
package examplecmd
