package dashboard

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

type deadLetterView struct {
	ID                string
	State             badge
	Dead              bool // whether the job is still dead-lettered
	Summary           richText
	Tone              tone
	Properties        []property
	Diagnosis         *diagnosis
	Requeue           *form
	Edit              *form
	Discard           *form
	Ballot            ballot
	Timeline          timeline
	Attempts          table
	Input             *preview
	UnavailableReason string
	History           history
}

// PageTitle returns a title with the dead letter's ID.
func (v *deadLetterView) PageTitle() string { return "Dead letter " + shortID(v.ID) }

func (pg *deadLetterPages) show(ctx context.Context, q *pageRequest) (any, error) {
	j, err := visibleJob(ctx, pg.model, q)
	if err != nil {
		return nil, err
	}
	if j.State != operatorv1.JobState_JOB_STATE_DEAD_LETTERED && j.Round < 2 && j.State != operatorv1.JobState_JOB_STATE_DISCARDED {
		return nil, errNotFound
	}
	staff := q.Viewer.Staff()
	v := &deadLetterView{
		ID: j.ID, State: jobBadge(j.State), Dead: j.State == operatorv1.JobState_JOB_STATE_DEAD_LETTERED, Properties: jobProperties(ctx, pg.modules, j, q),
		Ballot: newBallot(j, staff, true), Timeline: newTimeline(j, q.Now), Attempts: attemptsTable(j, staff),
	}
	v.Summary, v.Tone = v.Ballot.Verdict, v.Ballot.Tone
	if v.Dead {
		v.Summary = append(v.Summary, textf(" %s", deadLetterAdvice(j)))
		v.addForms(j)
	}
	if by := pg.log.replacedBy(ctx, j); by != "" {
		v.Properties = append(v.Properties, property{"Replaced by", idCell(by, jobSpan(by).Href)})
	}
	if v.UnavailableReason, err = pg.log.deletedNotice(ctx, actors.JobAddress(j.ID)); err != nil {
		return nil, err
	}
	if v.UnavailableReason != "" {
		v.Requeue, v.Edit = nil, nil
		v.History, err = pg.log.jobHistory(ctx, q, j)
		return v, err
	}
	if q.Viewer.seesContent() {
		p := pg.content.preview(ctx, "input", j.Spec.GetInput(), nil, linkJob(j.ID)+"/input")
		v.Input = &p
	} else {
		v.UnavailableReason = "Your role does not allow viewing inputs and outputs."
	}
	if v.Diagnosis, err = pg.log.diagnosis(ctx, q.Viewer, j); err != nil {
		return nil, err
	}
	v.History, err = pg.log.jobHistory(ctx, q, j)
	return v, err
}

// deadLetterAdvice returns the usual remedy for the reason why j was dead-lettered.
func deadLetterAdvice(j *readmodel.Job) string {
	switch j.Reason {
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED:
		return "Workers were assigned the job but did not return a result. Requeue it once they have recovered. If it is too large for them, edit its tier or memory. " +
			"If they left before they had finished, use smaller chunks. If its content is damaged or missing, upload that again first."
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM:
		return "The workers disagreed and the referee did not decide. Review each worker's result before you requeue the job."
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED:
		return "The workers agree that the module fails on this input, so requeuing will not help. Edit the fuel limit or the module, or discard the job."
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED:
		return "A worker returned a wrong result for a ringer, a job whose answer is known. This is noted in the worker's record; nothing needs to be recomputed."
	}
	return ""
}

// addForms adds the requeue, edit and discard forms for j.
func (v *deadLetterView) addForms(j *readmodel.Job) {
	at, back := linkDeadLetter(j.ID), linkDeadLetters()
	v.Requeue = &form{
		Action: at + "/requeue", Button: "Requeue", Reason: true, Back: back,
		Confirm: fmt.Sprintf("Round %d starts with new workers. Results from earlier rounds do not count in it.", j.Round+1),
	}
	spec := j.Spec
	v.Edit = &form{
		Action: at + "/edit", Button: "Edit and requeue", Reason: true, Back: back,
		Confirm: "A new job replaces this one, which is discarded. Fields that you do not edit keep their values.",
		Fields: []field{
			{Name: "fuel_limit", Label: "Fuel limit", Value: strconv.FormatUint(spec.GetFuelLimit(), 10), Number: true, Max: 20},
			{Name: "min_tier", Label: "Minimum worker tier", Value: strconv.Itoa(int(spec.GetMinTier())), Hint: "1 to 3", Number: true, Max: 1},
			{Name: "min_memory_bytes", Label: "Minimum worker memory, in bytes", Value: strconv.FormatUint(spec.GetMinMemoryBytes(), 10), Number: true, Max: 20},
			{Name: "priority", Label: "Priority", Value: strconv.Itoa(int(spec.GetPriority())), Hint: "−100 to 100; higher runs first", Max: 4},
			{Name: "module", Label: "Module", Value: hex.EncodeToString(spec.GetModule()), Hint: "SHA-256 of an admitted module", Max: 64},
		},
	}
	v.Discard = &form{
		Action: at + "/discard", Button: "Discard", Danger: true, Reason: true, Back: back,
		Confirm: "The job is discarded permanently. Its events stay in the log.",
	}
}

func isNotFound(err error) bool {
	return errors.Is(err, readmodel.ErrNotFound) || errors.Is(err, ErrNotFound) || errors.Is(err, events.ErrNotFound)
}

func (pg *deadLetterPages) requeue(ctx context.Context, q *pageRequest) (done, to string, err error) {
	return pg.applyToOne(ctx, q, opRequeue)
}

func (pg *deadLetterPages) discard(ctx context.Context, q *pageRequest) (done, to string, err error) {
	return pg.applyToOne(ctx, q, opDiscard)
}

func (pg *deadLetterPages) applyToOne(ctx context.Context, q *pageRequest, do string) (done, to string, err error) {
	reason, err := q.reason()
	if err != nil {
		return "", linkDeadLetter(q.Path["id"]), err
	}
	j, err := visibleJob(ctx, pg.model, q)
	if err != nil {
		return "", "", err
	}
	outcomes, err := pg.apply(ctx, q, do, []string{j.ID}, reason, false)
	if err != nil {
		return "", "", err
	}
	for _, o := range outcomes {
		if o.Refusal != nil {
			return "", linkDeadLetter(j.ID), o.Refusal
		}
	}
	if do == opRequeue {
		return "Job " + shortID(j.ID) + " was requeued.", linkJob(j.ID), nil
	}
	return "Job " + shortID(j.ID) + " was discarded.", linkDeadLetters(), nil
}

func (pg *deadLetterPages) edit(ctx context.Context, q *pageRequest) (done, to string, err error) {
	if pg.actions == nil {
		return "", "", errReadOnly
	}
	here := linkDeadLetter(q.Path["id"])
	reason, err := q.reason()
	if err != nil {
		return "", here, err
	}
	j, err := visibleJob(ctx, pg.model, q)
	if err != nil {
		return "", "", err
	}
	edit, err := parseJobEdit(q.Form, j.Spec)
	if err != nil {
		return "", here, err
	}
	made, err := pg.actions.EditJob(ctx, q.Viewer.Name, j.ID, edit, reason, false)
	if err != nil {
		return "", here, err
	}
	var changes []string
	for _, c := range made.Changes {
		changes = append(changes, fmt.Sprintf("%s %s → %s", identifierWords(c.Field), phrase.Clip(c.Before, 24), phrase.Clip(c.After, 24)))
	}
	return fmt.Sprintf("Job %s replaces %s%s.", shortID(made.ID), shortID(j.ID), prefixed(": ", strings.Join(changes, ", "))), linkJob(made.ID), nil
}

// parseJobEdit parses the edit form. Fields whose value equals that in spec are left unset.
func parseJobEdit(form url.Values, spec *eventv1.JobSpec) (JobEdit, error) {
	var e JobEdit
	fuel, err := parseUintField(form, "fuel_limit", 64)
	if err != nil {
		return e, err
	}
	memory, err := parseUintField(form, "min_memory_bytes", 64)
	if err != nil {
		return e, err
	}
	tier, err := parseUintField(form, "min_tier", 8)
	if err != nil {
		return e, err
	}
	if fuel != nil && *fuel != spec.GetFuelLimit() {
		e.FuelLimit = fuel
	}
	if memory != nil && *memory != spec.GetMinMemoryBytes() {
		e.MinMemoryBytes = memory
	}
	if tier != nil && uint32(*tier) != spec.GetMinTier() {
		n := uint32(*tier)
		e.MinTier = &n
	}
	if text := strings.TrimSpace(form.Get("priority")); text != "" {
		n, err := strconv.ParseInt(strings.ReplaceAll(text, "−", "-"), 10, 32)
		if err != nil {
			return e, &Refusal{Code: "PRIORITY", Text: "The priority must be a number from −100 to 100."}
		}
		if p := int32(n); p != spec.GetPriority() {
			e.Priority = &p
		}
	}
	if text := strings.TrimSpace(form.Get("module")); text != "" && text != hex.EncodeToString(spec.GetModule()) {
		if e.Module, err = hex.DecodeString(text); err != nil || len(e.Module) != 32 {
			return e, &Refusal{Code: "MODULE", Text: "A module hash must be 64 hex digits."}
		}
	}
	if e.Module == nil && e.FuelLimit == nil && e.MinTier == nil && e.MinMemoryBytes == nil && e.Priority == nil {
		return e, &Refusal{Code: "NO_CHANGE", Text: "No field was changed. To retry the job unchanged, requeue it."}
	}
	return e, nil
}

// parseUintField parses a form field as an unsigned integer of the given bit size. It returns nil
// if the field is empty.
func parseUintField(form url.Values, name string, bits int) (*uint64, error) {
	text := strings.TrimSpace(form.Get(name))
	if text == "" {
		return nil, nil
	}
	n, err := strconv.ParseUint(text, 10, bits)
	if err != nil {
		return nil, &Refusal{Code: strings.ToUpper(name), Text: titleCase(identifierWords(name)) + " must be a whole number."}
	}
	return &n, nil
}
