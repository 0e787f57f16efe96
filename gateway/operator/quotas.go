package operator

import (
	"context"
	"crypto/sha256"
	"slices"
	"strconv"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// This file applies the tenants' quotas to requests, before they store anything. Each function returns a release
// function, which must be called once when the request's facts are in the log or it has failed.

// An admittedJob is a job of a request after the check of its tenant's quotas.
type admittedJob struct {
	id      string
	err     error
	release func()
	tenant  string
	stored  []*eventv1.BlobRef // the payload, once it is in the store
}

// admitJob chooses the ID of a job and reserves what it needs.
func (js *jobSubmitter) admitJob(
	ctx context.Context, admission *tenants.Admission, job *operatorv1.NewJob,
) admittedJob {
	spec := job.GetSpec()
	if spec == nil {
		return admittedJob{err: invalidField("spec", "is required"), release: func() {}}
	}
	tenant, err := callerOf(ctx).resolveTenant(spec.Tenant)
	if err != nil {
		return admittedJob{err: err, release: func() {}}
	}
	j := admittedJob{tenant: tenant, id: idFor(js.orchestrator, "job", tenant, spec.RequestId, actors.JobAddress)}
	demand := tenants.Demand{Tenant: tenant, Work: true, Job: j.id, Content: func() ([]*eventv1.BlobRef, error) {
		return appendData(js.modules.contentOf(spec), job.Payload), nil
	}}
	if spec.RequestId != "" {
		demand.Repeats = actors.JobAddress(j.id).Stream()
	}
	j.release, j.err = admission.Admit(ctx, demand)
	return j
}

// admitPipeline checks a pipeline whose stages are valid. Its jobs wait for the quota of open jobs, so that does not
// apply.
func (svc *pipelineService) admitPipeline(
	ctx context.Context, req *operatorv1.SubmitPipelineRequest,
) (release func(), err error) {
	spec := req.Spec
	demand := tenants.Demand{Tenant: spec.Tenant, Work: true, Content: func() ([]*eventv1.BlobRef, error) {
		refs := slices.Concat(req.Chunks, inputContent(req.Inputs))
		for _, stage := range spec.Stages {
			refs = append(refs, svc.modules.contentOf(stage.Template)...)
		}
		for _, part := range spec.Table {
			refs = append(refs, part.Rows)
		}
		if spec.Manifest == nil {
			return refs, nil
		}
		if err := svc.content.checkContent(ctx, spec.Tenant, "manifest", spec.Manifest, maxManifestBytes); err != nil {
			return nil, err
		}
		manifest, err := svc.content.readManifest(ctx, spec.Manifest)
		return append(append(refs, spec.Manifest), manifest.GetChunks()...), err
	}}
	if spec.RequestId != "" {
		demand.Repeats = actors.PipelineAddress(repeatableID("pipeline", spec.Tenant, spec.RequestId)).Stream()
	}
	return svc.quotas.Begin().Admit(ctx, demand)
}

// admitInputs checks the chunks that are added to a pipeline. Only stored bytes apply: a refusal for another quota
// would end a pipeline that can wait instead.
func (svc *pipelineInputService) admitInputs(
	ctx context.Context, tenant string, inputs []*operatorv1.ChunkInput,
) (release func(), err error) {
	if err := svc.quotas.CheckDisk(); err != nil {
		return func() {}, err
	}
	return svc.quotas.Begin().Admit(ctx, tenants.Demand{Tenant: tenant, Content: func() ([]*eventv1.BlobRef, error) {
		return inputContent(inputs), nil
	}})
}

// admitUpload checks content that counts for each tenant of the caller's token. The uploads of admins and operators
// belong to no tenant until work refers to them.
func (up *uploader) admitUpload(
	ctx context.Context, refs []*eventv1.BlobRef, data ...[]byte,
) (release func(), err error) {
	if err := up.quotas.CheckDisk(); err != nil && len(data) > 0 {
		return func() {}, err
	}
	var releases []func()
	release = func() {
		for _, r := range releases {
			r()
		}
	}
	content := func() ([]*eventv1.BlobRef, error) {
		refs, data = appendData(refs, data...), nil
		return refs, nil
	}
	for _, tenant := range callerOf(ctx).Tenants {
		r, err := up.quotas.Begin().Admit(ctx, tenants.Demand{Tenant: tenant, Content: content})
		releases = append(releases, r)
		if err != nil {
			return release, err
		}
	}
	return release, nil
}

// admitEdit checks the job that replaces a dead letter.
func (svc *deadLetterService) admitEdit(ctx context.Context, e *editedJob) (release func(), err error) {
	return svc.quotas.Begin().Admit(ctx, tenants.Demand{
		Tenant: e.spec.Tenant, Work: true, Job: e.id, Repeats: actors.JobAddress(e.id).Stream(),
		Content: func() ([]*eventv1.BlobRef, error) { return svc.modules.contentOf(e.spec), nil },
	})
}

func moduleContent(m *eventv1.ModuleAdmitted) []*eventv1.BlobRef {
	return []*eventv1.BlobRef{{Sha256: m.GetName(), Size: m.GetSize()}}
}

func inputContent(inputs []*operatorv1.ChunkInput) (refs []*eventv1.BlobRef) {
	for _, in := range inputs {
		refs = appendData(append(refs, in.GetRef()), in.GetData())
	}
	return refs
}

func appendData(refs []*eventv1.BlobRef, data ...[]byte) []*eventv1.BlobRef {
	for _, d := range data {
		if len(d) > 0 {
			sum := sha256.Sum256(d)
			refs = append(refs, &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(d))})
		}
	}
	return refs
}

// quotaMetadata returns the metadata of the ErrorInfo for a refusal.
func quotaMetadata(e *tenants.QuotaError) map[string]string {
	return map[string]string{
		"tenant": e.Tenant,
		"quota":  "max_" + string(e.Quota),
		"limit":  strconv.FormatUint(e.Limit, 10),
		"used":   strconv.FormatUint(e.Used, 10),
	}
}
