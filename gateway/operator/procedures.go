package operator

// roles is a set of roles.
type roles uint8

const (
	byAdmin roles = 1 << iota
	byOperator
	byClient
	byViewer
	byAnyone // includes callers without a token

	staff      = byAdmin | byOperator
	submitters = staff | byClient // may submit work and read its content
	everyone   = staff | byClient | byViewer
	readers    = staff | byViewer // may see data outside any tenant, such as workers
	public     = everyone | byAnyone
)

var roleBits = map[Role]roles{Admin: byAdmin, Operator: byOperator, Client: byClient, Viewer: byViewer}
