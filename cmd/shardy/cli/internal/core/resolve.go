package core

import (
	"context"
	"encoding/hex"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ResolveSlot expands the abbreviated job ID in a slot's ID, which has the form JOB-SLOT, and
// returns the full slot ID.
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

// ResolveTransaction expands a unique prefix to a full transaction ID.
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
	minPrefix = 4    // minimum length of an abbreviated ID
	maxLookup = 5000 // maximum number of IDs searched to expand a prefix
)

// An IDLister returns one page of IDs and the token of the next page.
type IDLister func(token string) (ids []string, next string, err error)

// CompleteID returns the only listed ID that begins with text. If isComplete accepts text, it
// returns text in lower case without listing anything. kind is the noun for the object in error
// messages, for example "job".
func CompleteID(kind, text string, isComplete func(string) bool, list IDLister) (string, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if isComplete(text) {
		return text, nil
	}
	if len(text) < minPrefix {
		return "", Usagef("%s %q: specify the full ID or a prefix of at least %d characters", kind, text, minPrefix)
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
		return "", Exitf(ExitNotFound, "no %s has an ID that begins with %q", kind, text)
	case 1:
		return found[0], nil
	default:
		return "", Usagef("%s prefix %q is ambiguous: it matches %s, ...", kind, text, strings.Join(found[:2], ", "))
	}
}

// IsEntityID reports whether s is a complete job or pipeline ID.
func IsEntityID(s string) bool { return events.CheckEntityID(s) == nil }

// IsHex32 reports whether s is the hex encoding of 32 bytes, such as a key or a hash.
func IsHex32(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == 32
}

// RunWithID returns the RunE of a command whose first argument identifies one object. It creates a
// client, resolves the argument and calls do.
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

// ResolveJob expands a unique prefix to a full job ID.
func (c *Client) ResolveJob(ctx context.Context, text string) (string, error) {
	return c.completeDroppable(ctx, "job", text, IsEntityID, c.JobIDs(ctx))
}

// JobIDs returns a lister of job IDs.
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

// ResolveDeadLetter expands a unique prefix to the full ID of a dead-lettered job.
func (c *Client) ResolveDeadLetter(ctx context.Context, text string) (string, error) {
	return c.completeDroppable(ctx, "dead letter", text, IsEntityID, c.DeadLetterIDs(ctx))
}

// DeadLetterIDs returns a lister of the IDs of dead-lettered jobs.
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

// ResolvePipeline expands a unique prefix to a full pipeline ID.
func (c *Client) ResolvePipeline(ctx context.Context, text string) (string, error) {
	return c.completeDroppable(ctx, "pipeline", text, IsEntityID, c.PipelineIDs(ctx))
}

// PipelineIDs returns a lister of pipeline IDs.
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

// ResolveWorker returns the key of the worker with a tag from the leaderboard, or with a unique hex prefix.
func (c *Client) ResolveWorker(ctx context.Context, text string) ([]byte, error) {
	if len(text) == leaderboard.TagLength {
		key, err := c.findTag(ctx, strings.ToLower(text))
		if key != nil || err != nil {
			return key, err
		}
	}
	id, err := c.completeDroppable(ctx, "worker", text, IsHex32, c.WorkerKeys(ctx))
	if err != nil {
		return nil, err
	}
	return hex.DecodeString(id)
}

// findTag returns the key of the worker with a tag, or nil.
func (c *Client) findTag(ctx context.Context, tag string) ([]byte, error) {
	req := &operatorv1.ListWorkersRequest{PageSize: 500}
	for {
		res, err := c.ListWorkers(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, w := range res.Workers {
			if leaderboard.Tag(w.Key) == tag {
				return w.Key, nil
			}
		}
		if res.NextPageToken == "" {
			return nil, nil
		}
		req.PageToken = res.NextPageToken
	}
}

// WorkerKeys returns a lister of worker keys in hex.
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

// ResolveModule expands a unique hex prefix to a module's name, which is its SHA-256 hash.
func (c *Client) ResolveModule(ctx context.Context, text string) ([]byte, error) {
	id, err := CompleteID("module", text, IsHex32, c.ModuleNames(ctx))
	if err != nil {
		return nil, err
	}
	return hex.DecodeString(id)
}

// ModuleNames returns a lister of module names in hex.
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
