// Package workcmd implements the commands that submit and manage work: run, job, pipeline, module and dlq.
//
// It turns flags and pipeline files into the requests of package submit, and displays their progress. The other commands
// that submit work share its flags and its [Remote].
package workcmd
