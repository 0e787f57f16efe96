// Package hosterr defines the errors that package host shares with its internal packages.
package hosterr

import (
	"errors"

	"github.com/shardy-network/orchestrator/actors/internal/declare"
)

// Package host exports and documents these errors.
var (
	ErrBusy              = errors.New("the entity's mailbox is full; try again later")
	ErrStopped           = errors.New("host is stopped")
	ErrUnknownEntityType = errors.New("unknown entity type")
	ErrFenced            = errors.New("another process has taken over this work")
	ErrUpgrading         = declare.ErrUpgrading
)

// ErrMoved is the error for a request whose shard has moved to another member, if the request
// cannot be forwarded there. It never reaches the host's callers.
var ErrMoved = errors.New("the shard has moved to another process")
