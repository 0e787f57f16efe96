//go:build !linux

package transparency

import "github.com/shardy-network/orchestrator/events/durable"

const canSyncAll = false

// syncAll exists so that the package compiles. On this platform, writers sync each file and
// directory instead.
func syncAll(dir string) error { return durable.SyncDir(dir) }
