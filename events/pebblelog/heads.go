package pebblelog

import (
	"slices"

	"github.com/shardy-network/orchestrator/events"
)

// A head is the current state of a stream. A head that belongs to a [generation] (index changes
// that are not yet flushed) lists in recent only the revisions that were added in that generation.
type head struct {
	stream string
	next   uint64 // revision of the next event; 0 if the stream never existed
	// hidden is the first revision that is not deleted. It never decreases, and is at most next,
	// unless it is the constant tombstoned, which marks a permanently deleted stream.
	hidden        uint64
	id            events.ID // ID of the last event; zero if unknown
	hiddenChanged bool      // whether hidden changed in this generation
	recent        []uint64  // log positions of the latest revisions
	recentBuf     [4]uint64 // backing array of recent, large enough for most streams
}

// base returns the revision of h.recent[0].
func (h *head) base() uint64 { return h.next - uint64(len(h.recent)) }

// exists reports whether the stream has an event that is not deleted.
func (h *head) exists() bool { return h.next > h.hidden }

func (h *head) expect() events.Expect {
	if !h.exists() {
		return events.Absent
	}
	return events.At(h.next - 1)
}

// conflict returns nil if the stream matches want, and otherwise the error for the writer.
func (h *head) conflict(want events.Expect) error {
	if h.hidden == tombstoned {
		return events.ErrDeleted
	}
	got := h.expect()
	if want == events.Any || want == got || want == events.Exists && h.exists() {
		return nil
	}
	if !h.exists() && h.next > 0 && want == events.At(h.next-1) {
		return nil // A deleted stream matches both Absent and its last revision.
	}
	return &events.Conflict{Stream: h.stream, Want: want, Got: got}
}

// head returns the stream's head in the active generation (the in-memory index changes that writers
// update), adding it if necessary. The pointer is valid while the sequencer stays locked. head
// reads Pebble only during recovery; all other callers have loaded the stream with lockWithHeads.
func (seq *sequencer) head(stream string) (*head, error) {
	if h := seq.active.heads.byKey[stream]; h != nil {
		return h, nil
	}
	if previous := seq.previous.heads.byKey[stream]; previous != nil {
		return seq.addHead(previous), nil
	}
	if !seq.resolveInMemory(stream) {
		found, err := seq.index.lookUp(stream)
		if err != nil {
			return nil, err
		}
		seq.installLookup(found)
	}
	return seq.active.heads.byKey[stream], nil
}

// inMemory reports whether the stream's head is in the in-memory part of the index, that is, in the
// active or the previous generation. The sequencer must be locked.
func (seq *sequencer) inMemory(stream string) bool {
	return seq.active.heads.byKey[stream] != nil || seq.previous.heads.byKey[stream] != nil
}

// addHead adds a copy of a stream's head to the active generation. The copy starts with an empty
// list of recent positions. The sequencer must be locked.
func (seq *sequencer) addHead(from *head) *head {
	h := seq.active.heads.add(from.stream)
	*h = head{stream: from.stream, next: from.next, hidden: from.hidden, id: from.id}
	h.recent = h.recentBuf[:0]
	return h
}

// advance assigns the next position to the stream's next record. The sequencer must be locked.
func (seq *sequencer) advance(h *head, id events.ID) {
	seq.last++
	seq.active.records++
	h.next++
	h.id = id
	h.recent = append(h.recent, seq.last)
}

// memoryHead returns a copy of the stream's head from the in-memory part of the index, with the
// positions from both the previous and the active generation. It reports false if neither has the
// stream. The sequencer must be locked.
func (seq *sequencer) memoryHead(stream string) (h head, ok bool) {
	for _, g := range []*generation{seq.previous, seq.active} {
		if x := g.heads.byKey[stream]; x != nil {
			h = head{
				stream:        stream,
				next:          x.next,
				hidden:        x.hidden,
				hiddenChanged: h.hiddenChanged || x.hiddenChanged,
				recent:        append(h.recent, x.recent...),
			}
			ok = true
		}
	}
	return h, ok
}

// durableHead returns the stream's head for a reader, without the events that are not yet durable.
//
// A head in memory includes the pending appends, which a crash could still undo, so they are cut
// off. A pending deletion cannot be cut off in this way; if hiddenChanged is set, the caller must
// wait for the sync. The sequencer must not be locked.
func (seq *sequencer) durableHead(stream string) (head, error) {
	seq.mu.Lock()
	h, ok := seq.memoryHead(stream)
	durable := seq.durable.Load()
	seq.mu.Unlock()
	if !ok {
		return seq.index.head(stream)
	}
	n, _ := slices.BinarySearch(h.recent, durable+1)
	h.next = h.base() + uint64(n)
	h.recent = h.recent[:n]
	return h, nil
}

// isStreamDurable reports whether all events of a stream are durable. A generation is dropped only
// after its groups are durable, so it need not read Pebble. The sequencer must not be locked.
func (seq *sequencer) isStreamDurable(stream string) bool {
	seq.mu.Lock()
	h, _ := seq.memoryHead(stream)
	seq.mu.Unlock()
	n := len(h.recent)
	return n == 0 || h.recent[n-1] <= seq.durable.Load()
}
