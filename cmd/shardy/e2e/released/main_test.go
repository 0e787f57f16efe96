package released

import (
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

func TestMain(m *testing.M) { site.Main(m) }
