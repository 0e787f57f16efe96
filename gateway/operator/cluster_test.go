package operator_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// fakeCluster has the members anna, which serves the API, bert, and carl, which does not respond.
type fakeCluster struct{ drained map[string]bool }

func (p fakeCluster) GetCluster(context.Context, *operatorv1.GetClusterRequest) (*operatorv1.GetClusterResponse, error) {
	res := &operatorv1.GetClusterResponse{Node: "anna", Member: true}
	for _, node := range []string{"anna", "bert", "carl"} {
		res.Members = append(res.Members, &operatorv1.ClusterMember{Node: node, Draining: p.drained[node]})
	}
	return res, nil
}

func (p fakeCluster) DrainNode(_ context.Context, req *operatorv1.DrainNodeRequest) (*operatorv1.DrainNodeResponse, error) {
	switch {
	case req.Node == "carl":
		return nil, fmt.Errorf("%w: %s", operator.ErrNodeSilent, req.Node)
	case req.Node == "anna" && p.drained["bert"]:
		return nil, operator.ErrLastNode
	case req.Node != "anna" && req.Node != "bert":
		return nil, fmt.Errorf("%w: %s", operator.ErrNoNode, req.Node)
	}
	p.drained[req.Node] = true
	return &operatorv1.DrainNodeResponse{Shards: 128}, nil
}

// A client may use its blob at another member, which finds a small one only in the log.
func TestUploadIsRefusedUnlessItsBlobIsDurable(t *testing.T) {
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
		d.SyncStaged = func(context.Context) error { return events.ErrUnavailable }
	})
	if _, err := dial(w, "ops").PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte("small")}); connect.CodeOf(err) != connect.CodeUnavailable {
		t.Errorf("a small blob: got %v, want unavailable", err)
	}
	if _, err := dial(w, "ops").PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: make([]byte, events.MaxStagedBytes+1)}); err != nil {
		t.Errorf("a blob for the bucket: %v", err)
	}
}

func TestDrainingAProcess(t *testing.T) {
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { d.Cluster = fakeCluster{map[string]bool{}} })
	as := func(token string) op.ClusterServiceClient {
		return op.NewClusterServiceClient(operatortest.Client(token), w.URL)
	}
	_, err := as("eye").DrainNode(t.Context(), &operatorv1.DrainNodeRequest{Node: "bert"})
	wantCode(t, "a viewer", err, connect.CodePermissionDenied, "ROLE")
	for range 2 {
		res, err := as("ops").DrainNode(t.Context(), &operatorv1.DrainNodeRequest{Node: "bert"})
		if err != nil || res.Shards != 128 {
			t.Fatal(res, err)
		}
	}
	got, err := as("eye").GetCluster(t.Context(), &operatorv1.GetClusterRequest{})
	if err != nil || len(got.Members) != 3 || got.Members[0].Draining || !got.Members[1].Draining {
		t.Fatal(got, err)
	}
	for node, want := range map[string]struct {
		code   connect.Code
		reason string
	}{
		"":                      {connect.CodeInvalidArgument, "INVALID"},
		strings.Repeat("a", 33): {connect.CodeInvalidArgument, "INVALID"},
		"dora":                  {connect.CodeNotFound, "NOT_FOUND"},
		"carl":                  {connect.CodeUnavailable, "NODE_SILENT"},
		"anna":                  {connect.CodeFailedPrecondition, "LAST_NODE"},
	} {
		_, err := as("ops").DrainNode(t.Context(), &operatorv1.DrainNodeRequest{Node: node})
		wantCode(t, "drain "+node, err, want.code, want.reason)
	}
}

func TestWithoutACluster(t *testing.T) {
	w := operatortest.Start(t, operator.Config{})
	c := op.NewClusterServiceClient(operatortest.Client(""), w.URL)
	_, err := c.GetCluster(t.Context(), &operatorv1.GetClusterRequest{})
	wantCode(t, "status", err, connect.CodeUnimplemented, "NO_CLUSTER")
	_, err = c.DrainNode(t.Context(), &operatorv1.DrainNodeRequest{Node: "anna"})
	wantCode(t, "drain", err, connect.CodeUnimplemented, "NO_CLUSTER")
}
