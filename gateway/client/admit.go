package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// minModuleLookup is the size in bytes from which sending a module takes longer than a further round trip.
const minModuleLookup = 256 << 10

// Admit admits a module or a WASI program, and returns the record whose name jobs refer to. It does not
// send a large module that the orchestrator has received from this caller before.
func (c *Client) Admit(ctx context.Context, req *operatorv1.AdmitModuleRequest) (*eventv1.ModuleAdmitted, error) {
	sum := sha256.Sum256(req.Module)
	var res *operatorv1.AdmitModuleResponse
	var err error
	send := len(req.Module) < minModuleLookup
	if !send {
		lookup := &operatorv1.AdmitModuleRequest{Sha256: sum[:], Program: req.Program, Reviewed: req.Reviewed, Keep: req.Keep}
		if req.Program != nil { // With new settings, the lookup is a first admission.
			lookup.Canary, lookup.Shared = req.Canary, req.Shared
		}
		res, err = c.AdmitModule(ctx, lookup)
		// An earlier release ignores the hash and refuses the empty module.
		send = Reason(err) == "MODULE_UNKNOWN" || connect.CodeOf(err) == connect.CodeInvalidArgument
	}
	if send {
		res, err = c.AdmitModule(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	if proto.Size(req.Program) > 0 && bytes.Equal(res.Module.GetOriginal(), sum[:]) {
		return nil, connect.NewError(connect.CodeUnimplemented, errors.New("this orchestrator's release ignores the settings of a program: upgrade it"))
	}
	return res.Module, nil
}
