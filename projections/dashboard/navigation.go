package dashboard

// navEntry is a link in the navigation.
type navEntry struct {
	Name     string // matches page.nav
	Title    string
	Href     string
	staff    bool
	requires feature // feature without which the entry is hidden
}

// feature is an optional part of an orchestrator.
type feature uint8

const (
	featureNone feature = iota
	featureLedger
	featureTenants
	featureMesh
	featureCluster
	featurePools
	featureJoin
	featureTokens
)

// navigation lists all entries by group. templateData.Groups filters it for a viewer.
var navigation = []struct {
	Title   string
	Entries []navEntry
}{
	{"", []navEntry{{"overview", "Overview", linkOverview(), false, featureNone}}},
	{"Work", []navEntry{
		{"pipelines", "Pipelines", linkPipelines(), false, featureNone},
		{"jobs", "Jobs", linkJobs(), false, featureNone},
		{"deadletters", "Dead letters", linkDeadLetters(), false, featureNone},
		{"modules", "Modules", linkModules(), false, featureNone},
		{"deletions", "Deletions", linkDeletions(), false, featureNone},
		{"tenants", "Tenants", "/tenants", false, featureTenants},
	}},
	{"Fleet", []navEntry{
		{"workers", "Workers", linkWorkers(), true, featureNone},
		{"pools", "Pools", linkPools(), true, featurePools},
		{"cluster", "Cluster", linkCluster(), true, featureCluster},
		{"join", "Use this browser as a worker", "", false, featureJoin},
	}},
	{"Network", []navEntry{
		{"ledger", "Ledger", linkLedger(), false, featureLedger},
		{"blocks", "Blocks", linkBlocks(), false, featureLedger},
		{"transactions", "Transactions", linkTransactions(), false, featureLedger},
		{"accounts", "Accounts", linkAccounts(), false, featureLedger},
		{"mesh", "Mesh", linkMesh(), true, featureMesh},
	}},
	{"Record", []navEntry{{"events", "Events", linkEvents(), true, featureNone}}},
	{"System", []navEntry{
		{"tokens", "Tokens", linkTokens(), true, featureTokens},
		{"projections", "Projections", linkProjections(), true, featureNone},
		{"backups", "Backups", linkBackups(), true, featureNone},
		{"diagnostics", "Diagnostics", linkDiagnostics(), true, featureNone},
	}},
}
