// Package site provides the support code for the end-to-end tests: the shardy binary, a deployment
// with its processes and API clients, jobs with known outputs, and checks on the event log.
//
// Its helpers wait for events or conditions rather than for fixed durations, and [Timeout] bounds
// every wait.
package site
