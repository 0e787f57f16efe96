package tasktable

import (
	"cmp"
	"errors"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Limits on the description that a pipeline stores; see PipelineSpec.table.
const (
	MaxPartBytes = 1 << 20
	MaxParts     = 1024
)

// ErrTooLarge is the error for a description that exceeds these limits.
var ErrTooLarge = errors.New("the values exceed 1 MiB for one task, or 1 GiB in all")

// A Snapshot is the table of a pipeline at one moment.
type Snapshot struct {
	Table
	Outcome     func(task int) (Outcome, error)
	OutputBytes func(task int) uint64 // the amount that Outcome reads
}

// Encode passes the parts of a description to store, with their numbers of tasks. layout has no parameters and values.
//
// The first part has only the layout. A command that joins a pipeline with another layout thus uploads no second copy
// of the values, which the pipeline's deletion would miss.
func Encode(layout *eventv1.TableRows, tasks Tasks, store func(part []byte, tasks int) error) error {
	layout = proto.CloneOf(layout)
	layout.Parameters = tasks.Names
	head, err := proto.Marshal(layout)
	if err != nil {
		return err
	}
	if len(head) > MaxPartBytes {
		return ErrTooLarge
	}
	if err := store(head, 0); err != nil {
		return err
	}
	var part []byte
	first, parts := 0, 2
	for task := range tasks.Len {
		row, err := encodeTask(tasks, task)
		if err != nil {
			return err
		}
		if len(part)+len(row) > MaxPartBytes {
			if len(row) > MaxPartBytes || parts == MaxParts {
				return ErrTooLarge
			}
			if err := store(part, task-first); err != nil {
				return err
			}
			part = nil
			first = task
			parts++
		}
		part = append(part, row...) // Concatenating encoded messages appends their lists.
	}
	return store(part, tasks.Len-first)
}

func encodeTask(tasks Tasks, task int) ([]byte, error) {
	values, err := tasks.Values(task)
	if err != nil {
		return nil, err
	}
	row := new(eventv1.TableRows)
	for _, value := range values {
		row.Values = append(row.Values, []byte(value))
	}
	return proto.Marshal(row)
}

// FromStored returns the table that the first part describes, without the number and the values of its tasks.
func FromStored(rows *eventv1.TableRows) (t Table, err error) {
	t.Tasks.Names = rows.GetParameters()
	t.Stderr = rows.GetKeepStderr()
	t.Archives = t.Stderr || rows.GetOutputFiles()
	t.Parser, err = NewParser(rows.GetParse())
	return t, cmp.Or(err, checkUnique(t.Tasks.Names), t.Validate())
}

// StoredValues returns the values of the nth task in a part of the table's description.
func (t Table) StoredValues(rows *eventv1.TableRows, n int) ([]string, error) {
	values := make([]string, len(t.Tasks.Names))
	if len(rows.GetValues()) < (n+1)*len(values) {
		return nil, errors.New("the pipeline's table lacks the values of a task")
	}
	for i := range values {
		values[i] = string(rows.Values[n*len(values)+i])
	}
	return values, nil
}
