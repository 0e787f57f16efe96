package dashboard

import (
	"cmp"
	"context"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/pool"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Pools reads and changes pools. Its by arguments and its errors are those of [Actions].
type Pools interface {
	// PoolOf returns the pool of which a worker is a member, or "".
	PoolOf(worker []byte) string
	List(ctx context.Context, by string) (*operatorv1.ListPoolsResponse, error)
	Get(ctx context.Context, by, name string) (*operatorv1.GetPoolResponse, error)
	Create(ctx context.Context, by string, req *operatorv1.CreatePoolRequest) error
	Change(ctx context.Context, by string, req *operatorv1.ChangePoolRequest) error
	Invite(
		ctx context.Context, by string, req *operatorv1.IssueInvitationRequest,
	) (*operatorv1.IssueInvitationResponse, error)
	Revoke(ctx context.Context, by string, req *operatorv1.RevokeInvitationRequest) error
	Remove(ctx context.Context, by string, req *operatorv1.RemoveWorkerRequest) error
	Require(ctx context.Context, by string, req *operatorv1.RequireInvitationRequest) error
}

// poolPages serves the list of pools, the page of one pool, and their forms.
type poolPages struct {
	pools Pools  // nil if there are no such pages
	join  string // see Deps.Join
}

func (pg *poolPages) routes() routeSet {
	if pg.pools == nil {
		return routeSet{}
	}
	return routeSet{
		pages: []page{
			{name: "pools", route: "/pools", title: "Pools", nav: "pools", audience: staffOnly, view: pg.list},
			{name: "pool", route: "/pools/{name}", title: "Pool", nav: "pools", audience: staffOnly, view: pg.show},
		},
		results: []page{
			{
				name:     "invitation",
				route:    "/pools/{name}",
				title:    "New invitation",
				nav:      "pools",
				audience: staffOnly,
				view:     pg.invite,
			},
		},
		actions: []action{
			{route: "/pools", roles: access.Staff, do: pg.create},
			{route: "/pools/{name}/set", roles: access.Staff, do: pg.change},
			{route: "/pools/{name}/revoke", roles: access.Staff, do: pg.revoke},
			{route: "/pools/{name}/remove", roles: access.Staff, do: pg.remove},
			{route: "/policy/require-invitation", roles: access.Admin, do: pg.require},
		},
	}
}

func linkPools() string           { return "/pools" }
func linkPool(name string) string { return linkPools() + "/" + url.PathEscape(name) }

// withPool adds the property that names a pool, unless the name is empty.
func withPool(props []property, name string, v Viewer) []property {
	switch {
	case name == "":
		return props
	case v.Staff():
		return append(props, property{Name: "Pool", cell: linkCell(name, linkPool(name))})
	}
	return append(props, property{Name: "Pool", cell: textCell(name)})
}

type poolsView struct {
	Pools    table
	Required bool
	Require  form
}

func (pg *poolPages) list(ctx context.Context, q *pageRequest) (any, error) {
	res, err := pg.pools.List(ctx, q.Viewer.Name)
	if err != nil {
		return nil, err
	}
	v := &poolsView{Required: res.RequireInvitation, Pools: table{
		Caption: "Pools",
		Compact: true,
		Columns: columns("Pool", "Members#", "Open invitations#~", "Independent~", "Exclusive~", "Tenants~"),
		Empty: emptyState{
			Title:   "No pools yet",
			Text:    "Work that is restricted to a pool goes only to its invited members.",
			Command: "shardy pool create office",
		},
	}}
	for _, p := range res.Pools {
		s := p.GetSettings()
		v.Pools.add(p.Name, linkCell(p.Name, linkPool(p.Name)), countCell(p.Members), countCell(p.OpenInvitations),
			settingCell(s.GetIndependent()), settingCell(pool.IsExclusive(s)), poolTenantsCell(s))
	}
	v.Require = form{
		Action:  "/policy/require-invitation",
		Button:  "Require invitations",
		Reason:  true,
		Danger:  true,
		Confirm: "Workers that are not members of a pool are disconnected and refused.",
		Hidden:  map[string]string{"required": strconv.FormatBool(!v.Required)},
	}
	if v.Required {
		v.Require.Button = "Accept all workers"
		v.Require.Confirm = "Anyone can then connect as a worker, and read the work that has no pool."
	}
	return v, nil
}

func settingCell(on bool) cell {
	if on {
		return textCell("yes")
	}
	return textCell("no")
}

func poolTenantsCell(s *eventv1.PoolSettings) cell {
	return textCell(cmp.Or(strings.Join(s.GetTenants(), ", "), "all"))
}

type poolView struct {
	Name, Link, Stream, Tenants string
	Settings                    *eventv1.PoolSettings
	Properties                  []property
	Invitations, Members        table
	Truncated                   bool
	Invite                      form
}

// PageTitle returns a title with the pool's name.
func (v *poolView) PageTitle() string { return "Pool " + v.Name }

// maxPoolRows is the number of invitations, and of members, that a pool's page shows.
const maxPoolRows = 500

func (pg *poolPages) show(ctx context.Context, q *pageRequest) (any, error) {
	name := q.Path["name"]
	if pool.CheckName(name) != nil {
		return nil, errNotFound
	}
	res, err := pg.pools.Get(ctx, q.Viewer.Name, name)
	if err != nil {
		return nil, err
	}
	s := res.Pool.GetSettings()
	v := &poolView{
		Name:      name,
		Link:      linkPool(name),
		Stream:    linkStream(pool.Address(name).Stream()),
		Settings:  s,
		Tenants:   strings.Join(s.GetTenants(), ", "),
		Truncated: max(len(res.Invitations), len(res.Members)) > maxPoolRows,
		Properties: []property{
			{Name: "Created", cell: timeCell(time.UnixMicro(res.Pool.GetCreatedUs()))},
			{Name: "Members", cell: countCell(res.Pool.GetMembers())},
			{Name: "Independent", cell: settingCell(s.GetIndependent())},
			{Name: "Exclusive", cell: settingCell(pool.IsExclusive(s))},
			{Name: "Sampled by default", cell: settingCell(!s.GetNoSample())},
			{Name: "Tenants", cell: poolTenantsCell(s)},
		},
	}
	v.Invite = form{Action: v.Link, Button: "Invite", Confirm: "The invitation is shown once.", Fields: []field{
		{
			Name:   "hours",
			Label:  "Expires after, in hours",
			Value:  "168",
			Number: true,
			Hint:   "Workers that have joined stay members.",
		},
		{Name: "uses", Label: "Number of workers", Number: true, Hint: "Leave empty for no limit."},
		{Name: "note", Label: "Note", Hint: "For example, whom the invitation is for."},
	}}
	v.addInvitations(res.Invitations[:min(len(res.Invitations), maxPoolRows)], q.Viewer)
	v.addMembers(res.Members[:min(len(res.Members), maxPoolRows)], q.Viewer)
	return v, nil
}

func (v *poolView) addInvitations(list []*operatorv1.Invitation, viewer Viewer) {
	v.Invitations = table{
		Caption: "Invitations",
		Compact: true,
		Columns: columns("Invitation", "State", "Uses#", "Expires~", "Issued by~", "Action"),
		Empty:   emptyState{Title: "No invitations yet", Command: "shardy pool invite " + v.Name},
	}
	for _, i := range list {
		uses, revoke := countCell(i.Uses), emptyCell()
		if i.MaxUses > 0 {
			uses.Text += " of " + formatCount(i.MaxUses)
		}
		if i.State != "revoked" && viewer.mayAct(access.Staff) {
			revoke = cell{Form: &form{
				Action: v.Link + "/revoke", Button: "Revoke", Reason: true, Danger: true, Hidden: map[string]string{"id": i.Id},
				Confirm: "The workers that joined with this invitation are disconnected, and are no longer members.",
			}}
		}
		v.Invitations.add(i.Id, textCell(i.Id).withDetail(i.Note), textCell(i.State), uses,
			textCell(formatTime(time.UnixMicro(i.ExpiresUs))), textCell(i.By), revoke)
	}
}

func (v *poolView) addMembers(list []*operatorv1.PoolMember, viewer Viewer) {
	v.Members = table{
		Caption: "Members", Compact: true, Columns: columns("Worker", "Invitation~", "Joined", "Action"),
		Empty: emptyState{Title: "No members yet", Command: "shardy worker --invitation-file invitation.txt"},
	}
	for _, m := range list {
		key := hex.EncodeToString(m.Key)
		remove := emptyCell()
		if viewer.mayAct(access.Staff) {
			remove = cell{Form: &form{
				Action: v.Link + "/remove", Button: "Remove", Reason: true, Danger: true, Hidden: map[string]string{"key": key},
				Confirm: "The worker is disconnected. Its key can join again only with a later invitation.",
			}}
		}
		v.Members.add(key, workerCell(m.Key), textCell(m.Invitation), timeCell(time.UnixMicro(m.JoinedUs)), remove)
	}
}

func postedPoolSettings(q *pageRequest) *eventv1.PoolSettings {
	return &eventv1.PoolSettings{
		Independent: q.Form.Has("independent"),
		Exclusive:   q.Form.Has("exclusive"),
		Tenants:     strings.Fields(strings.ReplaceAll(q.Form.Get("tenants"), ",", " ")),
		NoSample:    q.Form.Has("no_sample"),
	}
}

func (pg *poolPages) create(ctx context.Context, q *pageRequest) (done, to string, err error) {
	name := strings.TrimSpace(q.Form.Get("name"))
	if err := pg.pools.Create(ctx, q.Viewer.Name, &operatorv1.CreatePoolRequest{
		Name:     name,
		Settings: postedPoolSettings(q),
	}); err != nil {
		return "", linkPools(), err
	}
	return "The pool was created. Invite workers to it.", linkPool(name), nil
}

func (pg *poolPages) change(ctx context.Context, q *pageRequest) (done, to string, err error) {
	s := postedPoolSettings(q)
	req := &operatorv1.ChangePoolRequest{
		Name:        q.Path["name"],
		Independent: &s.Independent,
		Exclusive:   &s.Exclusive,
		NoSample:    &s.NoSample,
		Tenants:     &eventv1.PoolTenants{Names: s.Tenants},
	}
	req.Reason, err = q.reason()
	if err == nil {
		err = pg.pools.Change(ctx, q.Viewer.Name, req)
	}
	return "The settings were changed.", linkPool(req.Name), err
}

type invitationView struct {
	Secret, Back string
	Join         string // the link for a browser tab; empty without browser workers
}

func (pg *poolPages) invite(ctx context.Context, q *pageRequest) (any, error) {
	if !q.Viewer.mayAct(access.Staff) {
		return nil, errForbidden
	}
	hours, err := strconv.ParseUint(strings.TrimSpace(q.Form.Get("hours")), 10, 32)
	if err != nil || hours == 0 {
		return nil, formErrorf("The number of hours must be a whole number in digits, and at least 1.")
	}
	uses, err := strconv.ParseUint(cmp.Or(strings.TrimSpace(q.Form.Get("uses")), "0"), 10, 32)
	if err != nil {
		return nil, formErrorf("The number of workers must be a whole number in digits, or empty.")
	}
	res, err := pg.pools.Invite(ctx, q.Viewer.Name, &operatorv1.IssueInvitationRequest{
		Pool: q.Path["name"], ValidS: hours * 3600, MaxUses: uint32(uses), Note: strings.TrimSpace(q.Form.Get("note")),
	})
	if err != nil {
		return nil, err
	}
	v := &invitationView{Secret: res.Secret, Back: linkPool(q.Path["name"])}
	if pg.join != "" {
		v.Join = q.origin + pg.join + "#invitation=" + res.Secret
	}
	return v, nil
}

func (pg *poolPages) revoke(ctx context.Context, q *pageRequest) (done, to string, err error) {
	req := &operatorv1.RevokeInvitationRequest{Pool: q.Path["name"], Id: q.Form.Get("id")}
	req.Reason, err = q.reason()
	if err == nil {
		err = pg.pools.Revoke(ctx, q.Viewer.Name, req)
	}
	return "The invitation was revoked. The workers that joined with it are disconnected.", linkPool(req.Pool), err
}

func (pg *poolPages) remove(ctx context.Context, q *pageRequest) (done, to string, err error) {
	req := &operatorv1.RemoveWorkerRequest{Pool: q.Path["name"]}
	req.Key, err = hex.DecodeString(q.Form.Get("key"))
	if err != nil {
		return "", "", badRequest("the worker's key is not hexadecimal")
	}
	req.Reason, err = q.reason()
	if err == nil {
		err = pg.pools.Remove(ctx, q.Viewer.Name, req)
	}
	return "The worker was removed from the pool and is disconnected.", linkPool(req.Pool), err
}

func (pg *poolPages) require(ctx context.Context, q *pageRequest) (done, to string, err error) {
	req := new(operatorv1.RequireInvitationRequest)
	req.Required, err = strconv.ParseBool(q.Form.Get("required"))
	if err != nil {
		return "", "", badRequest("the field required must be true or false")
	}
	req.Reason, err = q.reason()
	if err == nil {
		err = pg.pools.Require(ctx, q.Viewer.Name, req)
	}
	return "The policy was changed.", linkPools(), err
}
