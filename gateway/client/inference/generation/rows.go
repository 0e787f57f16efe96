package generation

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/chat"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
)

// These limit the requests of one row together, because one job computes them.
const (
	MaxInputBytes  = 4 << 20
	MaxOutputBytes = 8 << 20
)

const (
	// seedBits keeps a default seed within the 15 digits that spreadsheets and JavaScript hold exactly.
	seedBits = 48
	// maxCauseLength limits the cause of a failure, which may quote the input or the model.
	maxCauseLength = 500
	// maxNotedFailures is the number of failed rows that are reported before the work starts.
	maxNotedFailures = 5
)

// A Row is one line, row or document of the input.
type Row struct {
	Number   int                   // of its line, or of the row in a CSV table; from 1
	Requests []interpreter.Request // none if the row has failed
	Failure  string
	// HasDefaultLimit says that the user has not chosen the most tokens to generate.
	HasDefaultLimit bool

	// These are set for a table.
	Cells   []Value  // the kept columns
	Choices []string // one for each request, with --choices

	Call Call // is set for a batch file
}

// A Size describes the requests of a row.
type Size struct {
	InputBytes, OutputBytes, Fuel uint64 // upper bounds
	// FixedOutputBytes is the size of the output without the generated tokens.
	FixedOutputBytes uint64
	PromptTokens     uint64
	MaxTokens        uint64
}

// Limits bound the requests that [Read] accepts, in addition to the model's context.
type Limits struct {
	CacheBytes int64  // the working memory that a job has for texts
	Fuel       uint64 // the most that any job can have

	JobBytes, MaxJobBytes int64 // all memory of a job, and the most that it can be given, for messages
}

// Rows is the checked input of a run. After [Read], only Requests may be called concurrently.
type Rows struct {
	Count int
	// Valid has the index of each row that has requests, and Sizes their sizes.
	Valid []int
	Sizes []Size
	// RequestCount is the number of all requests, and Longest the most positions that one needs.
	RequestCount, Longest int

	model   *Model
	options *Options
	request *submit.Request
	kind    inputKind
	columns []string // the kept columns of a table
	store   *sweep.Store
}

// A reader holds the state that is needed only while the input is read.
type reader struct {
	*Rows
	ws     *submit.Workspace
	limits Limits
	// repeats counts the rows that have received a default seed, by a digest of their requests.
	repeats     map[digest]uint32
	unsupported int // the number of rows with an unsupportedError
}

type digest [16]byte

func digestOf(data []byte) digest {
	sum := sha256.Sum256(data)
	return digest(sum[:])
}

// An unsupportedError says that a request needs a feature that is missing. Other rows probably need it too, so it
// refuses the whole run unless --max-failures allows it.
type unsupportedError struct{ error }

func unsupportedf(format string, args ...any) error {
	return unsupportedError{fmt.Errorf(format, args...)}
}

// Read reads and checks the input of f. The options must have passed Validate. The caller must close the result.
func Read(ctx context.Context, ws *submit.Workspace, m *Model, o *Options, f *submit.Request, l Limits) (*Rows, error) {
	store, err := sweep.NewStore("")
	if err != nil {
		return nil, err
	}
	rows := &Rows{model: m, options: o, request: f, kind: o.inputKind(f), store: store}
	r := &reader{Rows: rows, ws: ws, limits: l, repeats: map[digest]uint32{}}
	if r.kind == batchInput {
		err = r.readBatch(ctx)
	} else {
		err = r.readTable(ctx)
	}
	if err == nil && r.Count == 0 {
		err = submit.Usagef("%s has no rows", r.inputName())
	}
	if err != nil {
		return nil, errors.Join(err, rows.Close())
	}
	return rows, nil
}

// Close removes the temporary file.
func (s *Rows) Close() error { return s.store.Close() }

func (s *Rows) inputName() string {
	if s.request.Input == "-" {
		return "standard input"
	}
	return s.request.Input
}

// unit returns the noun for Row.Number.
func (s *Rows) unit() string {
	if s.kind == tableInput || s.kind == promptInput {
		return "row"
	}
	return "line"
}

// describeFailure returns the place of a failed row and the cause, which may already begin with the place.
func (s *Rows) describeFailure(row *Row) string {
	place := fmt.Sprint(s.unit(), " ", row.Number)
	if strings.HasPrefix(row.Failure, place+" ") {
		return row.Failure
	}
	return place + ": " + row.Failure
}

// add appends a row, which has failed if cause is not nil or if its requests exceed a limit. seed is that of its first
// request, or nil for the default. The error ends the run.
func (r *reader) add(ctx context.Context, row *Row, seed *uint64, cause error) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if errors.Is(cause, chat.ErrTooSlow) { // The row would not fail on every machine.
		return submit.Refusedf("%s, %s %d: %w", r.inputName(), r.unit(), row.Number, cause)
	}
	var size Size
	if cause == nil {
		size, cause = r.check(row)
	}
	if cause == nil {
		r.setSeeds(row.Requests, seed)
		r.Valid = append(r.Valid, r.Count)
		r.Sizes = append(r.Sizes, size)
		r.RequestCount += len(row.Requests)
		for i := range row.Requests {
			r.Longest = max(r.Longest, row.Requests[i].Positions())
		}
	} else if err := r.fail(row, cause); err != nil {
		return err
	}
	encoded, err := json.Marshal(row, json.OmitZeroStructFields(true))
	if err != nil {
		return err
	}
	r.Count++
	return r.store.Put(r.Count-1, string(encoded))
}

func (r *reader) fail(row *Row, cause error) error {
	row.Requests = nil
	row.Failure = phrase.Clip(safetext.UTF8(cause.Error()), maxCauseLength)
	if _, ok := errors.AsType[unsupportedError](cause); ok {
		r.unsupported++
	}
	if r.unsupported > int(r.options.MaxFailures) {
		return submit.Refusedf("%s, %s (--max-failures N lets up to N such requests fail alone)", r.inputName(), r.describeFailure(row))
	}
	if r.Count-len(r.Valid) < maxNotedFailures {
		r.ws.AddNotes("failed: " + r.describeFailure(row))
	}
	return nil
}

// check lowers a default limit of tokens to the rest of the context, and returns the size of the row's requests.
func (r *reader) check(row *Row) (size Size, err error) {
	for i := range row.Requests {
		q := &row.Requests[i]
		if row.HasDefaultLimit {
			q.MaxTokens = max(1, min(q.MaxTokens, r.model.Context-len(q.Tokens)))
		}
		if err := r.checkLength(q); err != nil {
			return size, err
		}
		q.Stop, err = r.model.stops.forJob(q.Stop)
		if err != nil {
			return size, err
		}
		withoutAnswer := *q
		withoutAnswer.MaxTokens = 0
		size.InputBytes += uint64(q.InputBytes())
		size.OutputBytes += uint64(q.OutputBytes())
		size.FixedOutputBytes += uint64(withoutAnswer.OutputBytes())
		size.Fuel += min(r.model.Fuel(q), 1<<50) // The sum must not overflow.
		size.PromptTokens += uint64(len(q.Tokens))
		size.MaxTokens += uint64(q.MaxTokens)
	}
	if size.InputBytes > MaxInputBytes || size.OutputBytes > MaxOutputBytes {
		return size, fmt.Errorf("its prompts take %s and its results up to %s, but the limits are %s and %s: divide it into several requests",
			submit.FormatBytes(size.InputBytes), submit.FormatBytes(size.OutputBytes),
			submit.FormatBytes(MaxInputBytes), submit.FormatBytes(MaxOutputBytes))
	}
	if size.Fuel > r.limits.Fuel {
		return size, fmt.Errorf("it may need %d fuel, but a job has at most %d: divide it into several requests", size.Fuel, r.limits.Fuel)
	}
	return size, nil
}

func (r *reader) checkLength(q *interpreter.Request) error {
	if len(q.Tokens) == 0 {
		return errors.New("the prompt is empty, and the model has no token that begins a text")
	}
	if q.MaxTokens > r.model.Context-len(q.Tokens) {
		return fmt.Errorf("the prompt has %s and the answer up to %d, but the model's context holds %d: shorten one of them",
			phrase.Count(len(q.Tokens), "token"), q.MaxTokens, r.model.Context)
	}
	if missing := r.model.CacheBytes(q.Positions()) - r.limits.CacheBytes; missing > 0 {
		const mebibyte = 1 << 20
		remedy := "shorten one of them"
		if needs := r.limits.JobBytes + missing; needs <= r.limits.MaxJobBytes {
			remedy += fmt.Sprintf(", or set --memory %d", (needs+mebibyte-1)/mebibyte)
		}
		return fmt.Errorf("the prompt has %s and the answer up to %d, which do not fit in a job's memory: %s",
			phrase.Count(len(q.Tokens), "token"), q.MaxTokens, remedy)
	}
	return nil
}

// setSeeds gives consecutive seeds to the requests of a row. Requests that draw no random numbers keep the seed 0, so that
// runs with different seeds reuse them.
func (r *reader) setSeeds(requests []interpreter.Request, first *uint64) {
	if requests[0].Temperature == 0 {
		return
	}
	if first == nil {
		first = new(r.defaultSeed(requests))
	}
	for i := range requests {
		requests[i].Seed = *first + uint64(i)
	}
}

// defaultSeed does not depend on a row's position, so inserting or reordering other rows does not change its result.
func (r *reader) defaultSeed(requests []interpreter.Request) uint64 {
	content := digestOf(interpreter.EncodeChunk(requests))
	source := binary.LittleEndian.AppendUint64(content[:], r.options.Seed)
	source = binary.LittleEndian.AppendUint32(source, r.repeats[content])
	r.repeats[content]++
	sum := digestOf(source)
	return binary.LittleEndian.Uint64(sum[:]) >> (64 - seedBits)
}

func (s *Rows) row(index int) (*Row, error) {
	texts, err := s.store.Get(index)
	if err != nil {
		return nil, err
	}
	row := new(Row)
	return row, json.Unmarshal([]byte(texts[0]), row)
}

// Requests returns the requests of count valid rows from first on.
func (s *Rows) Requests(first, count int) (requests []interpreter.Request, err error) {
	for _, index := range s.Valid[first : first+count] {
		row, err := s.row(index)
		if err != nil {
			return nil, err
		}
		requests = append(requests, row.Requests...)
	}
	return requests, nil
}

// Name tells the user where count valid rows from first on are in the input.
func (s *Rows) Name(first, count int) (string, error) {
	from, err := s.row(s.Valid[first])
	if err != nil {
		return "", err
	}
	if count == 1 {
		return fmt.Sprintf("%s %d", s.unit(), from.Number), nil
	}
	to, err := s.row(s.Valid[first+count-1])
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%ss %d to %d", s.unit(), from.Number, to.Number), nil
}
