// Package logcmd implements the log commands that maintain an event log: fsck, backup, archive, adopt, copy and sweep.
// It has the commands backup and restore too. It also exports the flags that select a log, which the audit commands
// share.
package logcmd
