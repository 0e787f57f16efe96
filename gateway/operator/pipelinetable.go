package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

var errNoTable = errors.New("the pipeline has no stored table: only a sweep of shardy run has one, unless an earlier release took part")

const (
	// maxTableTasks limits the tasks of all snapshots in memory, each of which takes about 150 bytes.
	maxTableTasks = 2 * pipeline.MaxStageChunks
	// minTableTasks is the least that a snapshot counts, because it also holds and parses one output.
	minTableTasks = maxTableTasks / 8
	// maxParsedBytes is the tasktable.Table.MaxParsedBytes of a snapshot.
	maxParsedBytes = 1 << 20
)

// checkTable checks the limits of a table's description, and that its tenant has the blobs. Their content is checked
// when it is read.
func (cs *contentStore) checkTable(ctx context.Context, spec *eventv1.PipelineSpec) error {
	tasks := uint64(0)
	for i, part := range spec.Table {
		tasks += uint64(part.GetTasks())
		if part.GetTasks() == 0 && i > 0 || tasks > pipeline.MaxStageChunks {
			return invalidField("table", "must have a task in each part after the first, and at most 1,000,000 in all")
		}
		if err := cs.checkContent(ctx, spec.Tenant, "table", part.GetRows(), tasktable.MaxPartBytes); err != nil {
			return err
		}
	}
	return nil
}

func (cs *contentStore) readTableRows(ctx context.Context, part *eventv1.TablePart) (*eventv1.TableRows, error) {
	data, err := cs.readWhole(ctx, part.Rows)
	if err != nil {
		return nil, err
	}
	rows := new(eventv1.TableRows)
	if proto.Unmarshal(data, rows) != nil {
		return nil, invalidField("table", "has a part that is not a TableRows")
	}
	return rows, nil
}

// tableParts returns the parts of a pipeline's table, of which there is at least one.
func (svc *pipelineOutcomeService) tableParts(ctx context.Context, c *caller, id string) ([]*eventv1.TablePart, error) {
	v, unlock, err := svc.lockView(ctx, c, id)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if !v.p.HasTable {
		return nil, errNoTable
	}
	return v.spec.Table, actors.Deleted(v.p.Deleted)
}

// TableForDashboard passes the present table of a pipeline to use, for a caller in this process that decides itself what
// its viewers may see. The snapshot is valid only during that call.
func (svc *pipelineOutcomeService) TableForDashboard(ctx context.Context, id string, use func(tasktable.Snapshot) error) error {
	parts, err := svc.tableParts(ctx, internalAdmin, id)
	if err != nil {
		return err
	}
	table, err := svc.content.openTable(ctx, parts)
	if err != nil {
		return err
	}
	weight := int64(max(table.Tasks.Len, minTableTasks))
	if err := svc.tables.Acquire(ctx, weight); err != nil {
		return err
	}
	defer svc.tables.Release(weight)
	ends, err := svc.taskEnds(ctx, id)
	if err != nil {
		return err
	}
	return use(tasktable.Snapshot{
		Table:       table,
		Outcome:     func(task int) (tasktable.Outcome, error) { return svc.readOutcome(ctx, table, ends[uint32(task)]) },
		OutputBytes: func(task int) uint64 { return ends[uint32(task)].output.GetSize() },
	})
}

// openTable returns a table that holds one part of its description at a time.
func (cs *contentStore) openTable(ctx context.Context, parts []*eventv1.TablePart) (tasktable.Table, error) {
	rows, err := cs.readTableRows(ctx, parts[0])
	if err != nil {
		return tasktable.Table{}, err
	}
	table, err := tasktable.FromStored(rows)
	table.MaxParsedBytes = maxParsedBytes
	var starts []int
	for _, part := range parts {
		starts = append(starts, table.Tasks.Len)
		table.Tasks.Len += int(part.Tasks)
	}
	held := 0
	table.Tasks.Values = func(task int) ([]string, error) {
		after, _ := slices.BinarySearch(starts, task+1)
		if after-1 != held {
			other, err := cs.readTableRows(ctx, parts[after-1])
			if err != nil {
				return nil, err
			}
			rows = other
			held = after - 1
		}
		return table.StoredValues(rows, task-starts[held])
	}
	return table, err
}

// A taskEnd locates the outcome of a task. It is zero if the task is unfinished.
type taskEnd struct {
	output    *eventv1.BlobRef
	failedJob string
}

// taskEnds returns the outcomes of a pipeline so far, by the chunks of its input.
func (svc *pipelineOutcomeService) taskEnds(ctx context.Context, id string) (map[uint32]taskEnd, error) {
	v := newPipelineView(id)
	origins := newOriginReader(svc.content, v)
	ends := map[uint32]taskEnd{}
	err := svc.entities.readFacts(ctx, actors.PipelineAddress(id).Stream(), events.Span{}, func(f events.Fact, r events.Record) bool {
		v.apply(f, r.Time.UnixMicro())
		v.next = r.Rev + 1
		if !v.inLastStage() { // The pipeline may have returned to an earlier stage.
			clear(ends)
		} else if settled, ok := f.(*eventv1.JobsSettled); ok {
			for _, j := range settled.Jobs {
				ends[origins.inputChunk(v.p.Stage, j.Chunk)] = taskEnd{output: j.Output}
			}
		}
		return true
	})
	if err := cmp.Or(err, v.checkUntainted()); err != nil {
		return nil, err
	}
	for stage := range v.p.Stage + 1 {
		for _, chunk := range v.sortedHoles(stage) {
			ends[origins.inputChunk(stage, chunk)] = taskEnd{failedJob: v.currentJob(stage, chunk)}
		}
	}
	return ends, nil
}

func (svc *pipelineOutcomeService) readOutcome(ctx context.Context, table tasktable.Table, end taskEnd) (tasktable.Outcome, error) {
	if end.failedJob != "" {
		failed := &operatorv1.FailedChunk{Job: end.failedJob}
		err := svc.describeFailure(ctx, internalAdmin, failed)
		return tasktable.Failed(failed), err
	}
	if end.output == nil {
		return tasktable.Outcome{Unfinished: true}, context.Cause(ctx)
	}
	if end.output.Size > MaxBlobBytes {
		return tasktable.Outcome{Stdout: fmt.Sprintf("[%d bytes are omitted: get them with shardy pipeline table]", end.output.Size)}, nil
	}
	data, err := svc.content.readWhole(ctx, end.output)
	if err != nil {
		return tasktable.Outcome{}, err
	}
	return table.Success(string(data))
}
