// Package workcmd implements the commands that submit and manage work: run, job, pipeline, module and dlq.
//
// It also exports the steps of "shardy run" (splitting the input into chunks, uploading them, waiting for the pipeline
// and downloading its output) for the other commands that submit work.
package workcmd
