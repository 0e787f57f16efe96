package operator

import (
	"fmt"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/blobs"
)

const (
	// These limits apply to the uploads of one scope that have blocks and have not been joined.
	maxOpenUploads     = 256
	maxOpenUploadBytes = 16 << 30
	// idleUpload is the time without a request after which an upload gives way to a new one at these limits.
	idleUpload = time.Minute
	// forgottenUpload is the time without a request after which the blob store has removed an upload's blocks.
	forgottenUpload = 2 * time.Hour
)

var errUploads = fmt.Errorf("the caller's unfinished uploads in blocks are limited to %d and to %d GiB: join some of them first",
	maxOpenUploads, maxOpenUploadBytes>>30)

// openUploads bounds the blocks that each scope stores through this process without joining them. Blocks from before a
// restart are not counted, and expire.
type openUploads struct {
	mu     sync.Mutex
	scopes map[string]map[blobs.Upload]*openUpload
	pruned time.Time
}

type openUpload struct {
	requests int       // those that are running
	used     time.Time // when the last one ended
}

func (u *openUpload) idleFor(d time.Duration) bool { return u.requests == 0 && time.Since(u.used) >= d }

func newOpenUploads() *openUploads {
	return &openUploads{scopes: map[string]map[blobs.Upload]*openUpload{}}
}

// enter counts a request that adds blocks, until leave is called. It calls drop for the idle uploads that must give
// way, and returns errUploads if there are too few of them.
func (o *openUploads) enter(u blobs.Upload, drop func(blobs.Upload) error) (leave func(), _ error) {
	for {
		leave, idle, err := o.tryEnter(u)
		if leave != nil || err != nil {
			return leave, err
		}
		if err := drop(idle); err != nil {
			return nil, err
		}
		o.remove(idle)
	}
}

// tryEnter returns either the result of enter, or the upload that has been idle for the longest time.
func (o *openUploads) tryEnter(u blobs.Upload) (leave func(), idle blobs.Upload, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.prune()
	open := o.scopes[u.Scope]
	if state := open[u]; state != nil {
		return o.count(state), idle, nil
	}
	size := u.Content.Size
	var oldest *openUpload
	for other, state := range open {
		size += other.Content.Size
		if state.idleFor(idleUpload) && (oldest == nil || state.used.Before(oldest.used)) {
			idle = other
			oldest = state
		}
	}
	switch full := len(open) >= maxOpenUploads || size > maxOpenUploadBytes; {
	case full && oldest == nil:
		return nil, idle, errUploads
	case full:
		return nil, idle, nil
	case open == nil:
		open = map[blobs.Upload]*openUpload{}
		o.scopes[u.Scope] = open
	}
	open[u] = new(openUpload)
	return o.count(open[u]), idle, nil
}

// keep protects an upload from giving way until leave is called.
func (o *openUploads) keep(u blobs.Upload) (leave func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if state := o.scopes[u.Scope][u]; state != nil {
		return o.count(state)
	}
	return func() {}
}

// count requires o.mu.
func (o *openUploads) count(state *openUpload) (leave func()) {
	state.requests++
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		state.requests--
		state.used = time.Now()
	}
}

// remove forgets an upload that has no blocks any more.
func (o *openUploads) remove(u blobs.Upload) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.scopes[u.Scope], u)
}

// prune forgets expired uploads and empty scopes now and then. It requires o.mu.
func (o *openUploads) prune() {
	if time.Since(o.pruned) < idleUpload {
		return
	}
	o.pruned = time.Now()
	for scope, open := range o.scopes {
		for u, state := range open {
			if state.idleFor(forgottenUpload) {
				delete(open, u)
			}
		}
		if len(open) == 0 {
			delete(o.scopes, scope)
		}
	}
}
