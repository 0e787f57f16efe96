// Package link forwards to actors/workload/wasm/link.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/workload/wasm/link instead.
package link

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
)

// These are the types of package link.
type (
	End      = link.End
	File     = link.File
	Form     = link.Form
	Settings = link.Settings
)

// These are the constants of package link.
const (
	DefaultTurn      = link.DefaultTurn
	InitialiserInput = link.InitialiserInput
	MaxArgumentBytes = link.MaxArgumentBytes
	MaxArguments     = link.MaxArguments
	MaxDataEntries   = link.MaxDataEntries
	MaxFiles         = link.MaxFiles
	MaxMemory        = link.MaxMemory
	MaxProgram       = link.MaxProgram
	MaxRuntime       = link.MaxRuntime
	StateBytes       = link.StateBytes
	StateGlobal      = link.StateGlobal
)

// These are copies of the variables of package link, so assigning to them has no effect there.
var (
	ErrImport   = link.ErrImport
	ErrSnapshot = link.ErrSnapshot
	Metering    = link.Metering
)

// Bind calls [link.Bind].
func Bind(program []byte, s Settings) ([]byte, error) {
	return link.Bind(program, s)
}

// ChunkEnv calls [link.ChunkEnv].
func ChunkEnv(vars []string) []byte {
	return link.ChunkEnv(vars)
}

// HasInitialiser calls [link.HasInitialiser].
func HasInitialiser(program []byte) bool {
	return link.HasInitialiser(program)
}

// Initialiser calls [link.Initialiser].
func Initialiser(program []byte) (Form, error) {
	return link.Initialiser(program)
}

// IsProgram calls [link.IsProgram].
func IsProgram(b []byte) bool {
	return link.IsProgram(b)
}

// IsReserved calls [link.IsReserved].
func IsReserved(name string) bool {
	return link.IsReserved(name)
}

// Link calls [link.Link].
func Link(program []byte, turn uint32) ([]byte, error) {
	return link.Link(program, turn)
}

// LowerExceptions calls [link.LowerExceptions].
func LowerExceptions(program []byte) ([]byte, error) {
	return link.LowerExceptions(program)
}

// Memory calls [link.Memory].
func Memory(program []byte) (uint64, error) {
	return link.Memory(program)
}

// OpensFiles calls [link.OpensFiles].
func OpensFiles(program []byte) bool {
	return link.OpensFiles(program)
}

// Prepare calls [link.Prepare].
func Prepare(module []byte, reviewed bool) (f Form, err error) {
	return link.Prepare(module, reviewed)
}

// ReadEnd calls [link.ReadEnd].
func ReadEnd(state []byte) End {
	return link.ReadEnd(state)
}

// Snapshot calls [link.Snapshot].
func Snapshot(program []byte, output []byte) ([]byte, error) {
	return link.Snapshot(program, output)
}

// SplitErrors calls [link.SplitErrors].
func SplitErrors(text string) (stderr string, stdout string) {
	return link.SplitErrors(text)
}

// Unbind calls [link.Unbind].
func Unbind(bound []byte) (program []byte, s Settings, err error) {
	return link.Unbind(bound)
}

// WorkingDirectory calls [link.WorkingDirectory].
func WorkingDirectory(program []byte) string {
	return link.WorkingDirectory(program)
}
