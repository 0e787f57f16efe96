package submit

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/gateway/written"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxSizingBytes limits the size of a file that holds a [Sizing].
const maxSizingBytes = 4 << 10

const (
	// maxHalvings limits how far short stays reduce a chunk. It also limits what workers achieve by leaving on purpose.
	maxHalvings = 6
	// keepSizing is how long a Sizing is remembered after its last use.
	keepSizing = 90 * 24 * time.Hour
	// identifyingBytes is the length of the beginning by which an input is recognised.
	identifyingBytes = 64 << 10
)

// A Sizing holds the properties of a fleet on which an automatic chunk size depends.
type Sizing struct {
	Halvings uint8 `json:"halvings"` // how often the size is halved because workers leave early
	Workers  int   `json:"workers"`  // the number of connected workers
	Slow     bool  `json:"slow"`     // all of them are in the lowest tier
}

// Halvings returns how often a task with the given fuel must be halved to meet the fleet's target, if it has one.
func Halvings(status *operatorv1.GetStatusResponse, fuel uint64) (n uint8) {
	target := status.GetTaskTarget().GetFuel()
	for target > 0 && fuel>>n > target && n < maxHalvings {
		n++
	}
	return n
}

// KeepSizing returns the Sizing of an earlier run of the same work, and otherwise remembers and returns the present
// one. A verdict is reused, and a request continued, only if the input is cut as before. If the fleet affects the
// chunks, a note says so and names sizeFlag, because a program's output may depend on where they end.
func (o *Options) KeepSizing(
	ws *Workspace, status *operatorv1.GetStatusResponse, present Sizing, sizeFlag string, work ...[]byte,
) Sizing {
	s := present
	if dir := ws.Cache("chunk-sizes"); dir != "" {
		name := sizingFile(dir, append(work, status.GetServerKey()))
		earlier, found := readSizing(name)
		if found && o.buildsOnEarlierRun() {
			s = earlier
		}
		var err error
		if found && s == earlier {
			// Writing truncates the file, which a concurrent run may be reading, so only its time is renewed.
			err = os.Chtimes(name, time.Time{}, time.Now())
		} else {
			err = writeSizing(name, s)
		}
		if err != nil {
			ws.Logf("cannot remember the chunk size, so a later run may not reuse this one: %s", err)
		}
	}
	switch {
	case s.Halvings != present.Halvings:
		ws.AddNotes(fmt.Sprintf("chunks keep %s, so that an earlier run is reused; --no-reuse selects %s for the present workers",
			sizeText(s.Halvings), sizeText(present.Halvings)))
	case s.Halvings > 0:
		ws.AddNotes(fmt.Sprintf("chunks are limited to %s, because workers stay only for tasks of about %d s; %s sets a fixed size",
			sizeText(s.Halvings), status.GetTaskTarget().GetSeconds(), sizeFlag))
	}
	return s
}

func sizeText(halvings uint8) string {
	if halvings == 0 {
		return "the usual size"
	}
	return fmt.Sprintf("1/%d of the usual size", 1<<halvings)
}

func sizingFile(dir string, work [][]byte) string {
	h := sha256.New()
	for _, part := range work {
		sum := sha256.Sum256(part)
		h.Write(sum[:])
	}
	name := hex.EncodeToString(h.Sum(nil))
	return filepath.Join(dir, name[:2], name[2:])
}

// readSizing reports false if the file is missing or damaged.
func readSizing(name string) (s Sizing, ok bool) {
	data, err := written.File(name, maxSizingBytes)
	if err != nil || json.Unmarshal(data, &s) != nil {
		return s, false
	}
	return s, s.Halvings <= maxHalvings && s.Workers >= 0
}

// writeSizing writes a file, and removes the expired ones beside it.
func writeSizing(name string, s Sizing) error {
	dir := filepath.Dir(name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	others, _ := os.ReadDir(dir) // A later run removes what this one cannot.
	for _, e := range others {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > keepSizing {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return os.WriteFile(name, data, 0o600)
}

// textHalvings returns split.Options.Halvings for the input of a batch. The cost of a chunk is unknown before it has
// been computed, so one of the usual size is assumed to need the whole fuel limit.
func (b *Batch) textHalvings(ctx context.Context, ws *Workspace, api *Remote, f *Request, in Input) (uint8, error) {
	status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	if err != nil {
		return 0, err
	}
	code := b.Module
	if b.script != nil {
		code = b.script.Encode()
	}
	fuel := f.Fuel
	if b.script != nil && !f.IsGiven("fuel") && status.TaskTarget != nil {
		if err := b.script.chooseRuntime(ctx, ws, api); err != nil {
			return 0, err
		}
		fuel = b.script.runtime.Template.GetFuelLimit()
	}
	text, err := in.open() // Of a pipe, more than identifyingBytes are in memory, so nothing is consumed.
	if err != nil {
		return 0, err
	}
	defer text.Close()
	beginning, err := io.ReadAll(io.LimitReader(text, identifyingBytes))
	if err != nil {
		return 0, err
	}
	return f.KeepSizing(ws, status, Sizing{Halvings: Halvings(status, fuel)}, "--chunk-size", code, beginning).Halvings, nil
}
