package core

import (
	"context"
	"encoding/hex"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// slotID completes the job's part of JOB-SLOT.
func (c *Client) ResolveSlot(ctx context.Context, text string) (string, error) {
	job, slot, ok := strings.Cut(text, "-")
	if !ok {
		return "", Usagef("assignment %q: want JOB-SLOT, for example 01k9x2-0", text)
	}
	id, err := c.ResolveJob(ctx, job)
	if err != nil {
		return "", err
	}
	if _, _, err := actors.ParseSlotID(id + "-" + slot); err != nil {
		return "", Usagef("assignment %q: want JOB-SLOT, for example 01k9x2-0", text)
	}
	return id + "-" + slot, nil
}

// transactionID completes the first characters of a transaction's id.
func (c *Client) ResolveTransaction(ctx context.Context, text string) ([]byte, error) {
	id, err := CompleteID("transaction", text, IsHex32, func(token string) ([]string, string, error) {
		res, err := c.ListTransactions(ctx, &operatorv1.ListTransactionsRequest{PageSize: 256, PageToken: token})
		if err != nil {
			return nil, "", err
		}
		ids := make([]string, len(res.Transactions))
		for i, t := range res.Transactions {
			ids[i] = Hex(t.Id)
		}
		return ids, res.NextPageToken, nil
	})
	if err != nil {
		return nil, err
	}
	return hex.DecodeString(id)
}

const (
	minPrefix = 4    // characters of a short id
	maxLookup = 5000 // rows that are looked at to complete a short id
)

// candidates yields the ids of a list, page by page.
type IDLister func(token string) (ids []string, next string, err error)

// complete finds the one id that begins with the text. Whole ids are taken as they are.
func CompleteID(kind, text string, isComplete func(string) bool, list IDLister) (string, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if isComplete(text) {
		return text, nil
	}
	if len(text) < minPrefix {
		return "", Usagef("%s %q: give the whole id or its first characters, at least %d", kind, text, minPrefix)
	}
	var found []string
	token, seen := "", 0
	for {
		ids, next, err := list(token)
		if err != nil {
			return "", err
		}
		for _, id := range ids {
			if strings.HasPrefix(id, text) {
				found = append(found, id)
			}
		}
		if seen += len(ids); next == "" || seen >= maxLookup || len(found) > 1 {
			break
		}
		token = next
	}
	switch len(found) {
	case 0:
		return "", Exitf(ExitNotFound, "no %s begins with %q", kind, text)
	case 1:
		return found[0], nil
	default:
		return "", Usagef("%s %q is not unique: %s, ...", kind, text, strings.Join(found[:2], ", "))
	}
}

func IsEntityID(s string) bool { return events.CheckEntityID(s) == nil }

func IsHex32(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == 32
}

// about makes a command about the one thing that its first argument names.
func RunWithID[T any](a *App, resolve func(*Client, context.Context, string) (T, error), do func(context.Context, *Client, T) error) func(*cobra.Command, []string) error {
	return a.RunE(func(ctx context.Context, args []string) error {
		api, err := a.Dial()
		if err != nil {
			return err
		}
		subject, err := resolve(api, ctx, args[0])
		if err != nil {
			return err
		}
		return do(ctx, api, subject)
	})
}

func (c *Client) ResolveJob(ctx context.Context, text string) (string, error) {
	return CompleteID("job", text, IsEntityID, c.JobIDs(ctx))
}

func (c *Client) JobIDs(ctx context.Context) IDLister {
	return func(token string) ([]string, string, error) {
		res, err := c.ListJobs(ctx, &operatorv1.ListJobsRequest{PageSize: 500, PageToken: token})
		if err != nil {
			return nil, "", err
		}
		ids := make([]string, len(res.Jobs))
		for i, j := range res.Jobs {
			ids[i] = j.Id
		}
		return ids, res.NextPageToken, nil
	}
}

func (c *Client) ResolveDeadLetter(ctx context.Context, text string) (string, error) {
	return CompleteID("dead letter", text, IsEntityID, c.DeadLetterIDs(ctx))
}

func (c *Client) DeadLetterIDs(ctx context.Context) IDLister {
	return func(token string) ([]string, string, error) {
		res, err := c.ListDeadLetters(ctx, &operatorv1.ListDeadLettersRequest{PageSize: 500, PageToken: token})
		if err != nil {
			return nil, "", err
		}
		ids := make([]string, len(res.DeadLetters))
		for i, d := range res.DeadLetters {
			ids[i] = d.Id
		}
		return ids, res.NextPageToken, nil
	}
}

func (c *Client) ResolvePipeline(ctx context.Context, text string) (string, error) {
	return CompleteID("pipeline", text, IsEntityID, c.PipelineIDs(ctx))
}

func (c *Client) PipelineIDs(ctx context.Context) IDLister {
	return func(token string) ([]string, string, error) {
		res, err := c.ListPipelines(ctx, &operatorv1.ListPipelinesRequest{PageSize: 500, PageToken: token})
		if err != nil {
			return nil, "", err
		}
		ids := make([]string, len(res.Pipelines))
		for i, p := range res.Pipelines {
			ids[i] = p.Id
		}
		return ids, res.NextPageToken, nil
	}
}

func (c *Client) ResolveWorker(ctx context.Context, text string) ([]byte, error) {
	id, err := CompleteID("worker", text, IsHex32, c.WorkerKeys(ctx))
	if err != nil {
		return nil, err
	}
	return hex.DecodeString(id)
}

func (c *Client) WorkerKeys(ctx context.Context) IDLister {
	return func(token string) ([]string, string, error) {
		res, err := c.ListWorkers(ctx, &operatorv1.ListWorkersRequest{PageSize: 500, PageToken: token})
		if err != nil {
			return nil, "", err
		}
		ids := make([]string, len(res.Workers))
		for i, w := range res.Workers {
			ids[i] = Hex(w.Key)
		}
		return ids, res.NextPageToken, nil
	}
}

func (c *Client) ResolveModule(ctx context.Context, text string) ([]byte, error) {
	id, err := CompleteID("module", text, IsHex32, c.ModuleNames(ctx))
	if err != nil {
		return nil, err
	}
	return hex.DecodeString(id)
}

func (c *Client) ModuleNames(ctx context.Context) IDLister {
	return func(token string) ([]string, string, error) {
		res, err := c.ListModules(ctx, &operatorv1.ListModulesRequest{PageSize: 500, PageToken: token})
		if err != nil {
			return nil, "", err
		}
		ids := make([]string, len(res.Modules))
		for i, m := range res.Modules {
			ids[i] = Hex(m.Name)
		}
		return ids, res.NextPageToken, nil
	}
}
