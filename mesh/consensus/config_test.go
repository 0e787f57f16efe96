package consensus

import (
	"errors"
	"testing"
	"time"
)

func goodConfig() Config {
	return Config{
		Chain: "c", Key: testKey(1), Dir: "d", Application: new(toy), Transport: NewExchange().Join(testID(1)), Puller: new(toyPuller),
	}
}

// TestConfig checks that Validate rejects each invalid field.
func TestConfig(t *testing.T) {
	if err := goodConfig().Validate(); err != nil {
		t.Fatal(err)
	}
	for name, edit := range map[string]func(c *Config){
		"no chain":         func(c *Config) { c.Chain = "" },
		"long chain":       func(c *Config) { c.Chain = "0123456789012345678901234567890123" },
		"no key":           func(c *Config) { c.Key = nil },
		"no directory":     func(c *Config) { c.Dir = "" },
		"no application":   func(c *Config) { c.Application = nil },
		"no transport":     func(c *Config) { c.Transport = nil },
		"no puller":        func(c *Config) { c.Puller = nil },
		"high batch count": func(c *Config) { c.BatchCount = MaxBatchCount + 1 },
		"large tx limit":   func(c *Config) { c.TxBytes = MaxTxBytes + 1 },
		"large blocks":     func(c *Config) { c.BatchBytes = MaxBatchBytes + 1 },
		"small blocks":     func(c *Config) { c.BatchBytes = 1000 },
		"slow blocks":      func(c *Config) { c.BatchInterval = 2 * time.Second },
		"small pool":       func(c *Config) { c.PoolSize = 10 },
		"large pool":       func(c *Config) { c.PoolSize = 1<<20 + 1 },
		"short heartbeat":  func(c *Config) { c.Heartbeat = 10 * time.Millisecond },
		"slow heartbeat":   func(c *Config) { c.Heartbeat = time.Hour },
		"coarse tick":      func(c *Config) { c.Tick = time.Second },
	} {
		c := goodConfig()
		edit(&c)
		if err := c.Validate(); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
