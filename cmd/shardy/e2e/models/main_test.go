package models

import (
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
)

func TestMain(m *testing.M) { site.Main(m) }
