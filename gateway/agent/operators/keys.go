package operators

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

// keyWait is how long, after the worker's start, a key that was not stated waits for the keys of the other operators.
const keyWait = 3 * time.Second

// keyTable gives each server key to at most one operator; see agent.Config.CheckServerKey. A key that is known in
// advance belongs to its operator. Any other operator keeps the first key that it alone presents, also after a restart.
type keyTable struct {
	// settled is closed when every named operator has a key or has presented one, or after keyWait. An impostor
	// would otherwise only have to answer faster than the key's owner.
	settled <-chan struct{}
	settle  context.CancelFunc
	file    KnownKeys
	log     *slog.Logger

	mu        sync.Mutex
	owned     map[*Operator]string // guarded by mu
	presented map[*Operator]string // by operators that own no key; "" until they connect; guarded by mu
	alone     bool                 // the worker has a single operator, which may therefore change its key; guarded by mu
}

func newKeyTable(ctx context.Context, file KnownKeys, log *slog.Logger) *keyTable {
	ctx, cancel := context.WithTimeout(ctx, keyWait)
	return &keyTable{
		settled:   ctx.Done(),
		settle:    cancel,
		file:      file,
		log:       log,
		owned:     map[*Operator]string{},
		presented: map[*Operator]string{},
	}
}

// update adds the named operators that are new, and releases the keys of those that are neither named nor served.
func (t *keyTable) update(named, served []*Operator, discovering bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	gone := func(o *Operator, _ string) bool { return !slices.Contains(named, o) && !slices.Contains(served, o) }
	maps.DeleteFunc(t.owned, gone)
	maps.DeleteFunc(t.presented, gone)
	for _, o := range named {
		if o.Key != nil {
			// An operator that has merely presented this key loses it.
			maps.DeleteFunc(t.owned, func(other *Operator, key string) bool { return other.Key == nil && key == string(o.Key) })
			t.owned[o] = string(o.Key)
		} else if t.owned[o] == "" && t.presented[o] == "" {
			t.presented[o] = ""
		}
	}
	_ = t.restore() // check reports the error, and accepts no unknown key while it lasts.
	t.alone = !discovering && len(t.owned)+len(t.presented) == 1
	if len(t.presented) == 0 {
		t.settle()
	}
}

// restore gives the operators without a key those that they had earlier. The caller holds mu.
func (t *keyTable) restore() error {
	if len(t.presented) == 0 {
		return nil
	}
	known, err := t.file.read()
	for _, entry := range known {
		for o := range t.presented {
			if o.Same(entry) && otherWith(t.owned, string(entry.Key), o) == nil {
				t.owned[o] = string(entry.Key)
				delete(t.presented, o)
			}
		}
	}
	return err
}

// otherWith returns an operator other than o that has the key in m, or nil.
func otherWith(m map[*Operator]string, key string, o *Operator) *Operator {
	for other, k := range m {
		if k == key && other != o {
			return other
		}
	}
	return nil
}

// check returns an error unless the key is the operator's.
func (t *keyTable) check(o *Operator, key ed25519.PublicKey) error {
	if len(key) != ed25519.PublicKeySize {
		return fmt.Errorf("the operator presents a key of %d bytes", len(key))
	}
	if t.present(o, key) {
		<-t.settled
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.accept(o, key); err != nil || o.Discovered {
		return err
	}
	if err := t.file.remember(o.Servers, key); err != nil && !t.alone {
		t.log.Warn("cannot remember an operator's key; state it with --operator URL,key=KEY", "error", err)
	}
	return nil
}

// accept gives the key to the operator, or says why it cannot have it. The caller holds mu.
func (t *keyTable) accept(o *Operator, key ed25519.PublicKey) error {
	if t.owned[o] == "" && !t.alone {
		if err := t.restore(); err != nil {
			return err
		}
	}
	switch own, ok := t.owned[o]; {
	case !ok:
	case own == string(key):
		return nil
	case o.Key == nil:
		return fmt.Errorf("the operator's key has changed to %x; if you expect that, leave the operator and join it "+
			"again, or use --operator URL,key=KEY", []byte(key))
	default:
		return fmt.Errorf("the operator presents the key %x instead of %x", []byte(key), own)
	}
	if other := t.rival(o, key); other != nil {
		return fmt.Errorf("%s presents the same key; name an operator only once, or state its key with "+
			"--operator URL,key=KEY", other.Servers[0])
	}
	t.owned[o] = string(key)
	delete(t.presented, o)
	return nil
}

// present records the key of an operator that owns none, and reports whether it did.
func (t *keyTable) present(o *Operator, key ed25519.PublicKey) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.alone && o.Key == nil {
		delete(t.owned, o)
	}
	if _, ok := t.owned[o]; ok {
		return false
	}
	t.presented[o] = string(key)
	if otherWith(t.presented, "", nil) == nil {
		t.settle()
	}
	return true
}

// rival returns another operator that owns or presents the key, or nil. The caller holds mu.
func (t *keyTable) rival(o *Operator, key ed25519.PublicKey) *Operator {
	if owner := otherWith(t.owned, string(key), o); owner != nil {
		return owner
	}
	return otherWith(t.presented, string(key), o)
}

// claim gives a discovered operator its key, unless another operator has it. The table must have settled.
func (t *keyTable) claim(o *Operator) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rival(o, o.Key) != nil {
		return false
	}
	t.owned[o] = string(o.Key)
	return true
}

// isNamed reports whether a named operator owns or presents the key.
func (t *keyTable) isNamed(key ed25519.PublicKey) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.rival(nil, key)
	return o != nil && !o.Discovered
}
