package limits

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// A count is saved after minSaveInterval if it has grown by a mebibyte, and otherwise after maxSaveInterval.
const (
	minSaveInterval = 5 * time.Second
	maxSaveInterval = 10 * time.Minute
)

// dataCount keeps the transferred bytes of each month in a file. It keeps earlier months too, so that a clock that is
// briefly wrong does not reset the count.
type dataCount struct {
	file    string // empty if the count cannot be kept
	months  map[string]uint64
	counted int64 // the bytes of this process that months includes
	unsaved int64
	saved   time.Time
	err     error // the reason for which the file is not current
}

func openDataCount(dir string) *dataCount {
	c := &dataCount{months: map[string]uint64{}}
	if dir == "" {
		c.err = errors.New("the worker has no --state-dir")
		return c
	}
	file := filepath.Join(dir, "data.json")
	data, err := written.File(file, maxFileBytes)
	var stored map[string]uint64
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.err = fmt.Errorf("%s: %w; delete the file and restart the worker to count from zero", file, err)
		return c
	}
	maps.Copy(c.months, stored)
	c.file = file
	return c
}

// update takes the bytes of this process so far, and returns those of the current month.
func (c *dataCount) update(now time.Time, total int64) int64 {
	month := now.Format("2006-01")
	c.months[month] += uint64(total - c.counted)
	c.unsaved += total - c.counted
	c.counted = total
	age := now.Sub(c.saved)
	urgent := c.unsaved >= mebibyte || c.err != nil
	if age >= maxSaveInterval || urgent && age >= minSaveInterval {
		c.saved = now
		c.save()
	}
	return int64(c.months[month])
}

func (c *dataCount) save() {
	if c.file == "" || c.unsaved == 0 {
		return
	}
	data, _ := json.Marshal(c.months) // A map of integers always encodes.
	c.err = durable.Replace(c.file, data)
	// The name of the temporary file differs each time, and would make every failure look like a new one.
	if pathErr, ok := errors.AsType[*fs.PathError](c.err); ok {
		c.err = fmt.Errorf("%s: %w", c.file, pathErr.Err)
	}
	if c.err == nil {
		c.unsaved = 0
	}
}
