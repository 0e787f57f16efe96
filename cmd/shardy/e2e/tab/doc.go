// Package tab tests browser tabs as workers: alongside native workers, closed during a task,
// reloaded, and opened twice.
package tab
