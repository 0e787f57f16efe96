// Package workeroffer keeps the former path of the types that offered packages expose.
//
// Deprecated: The types are in gateway/download.
package workeroffer

import "github.com/shardy-network/orchestrator/gateway/download"

// Release is [download.WorkerRelease].
type Release = download.WorkerRelease
