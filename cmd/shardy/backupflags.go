package main

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
)

// backupFlags are the flags that make an orchestrator write backups itself.
type backupFlags struct {
	to, passphraseFile string
	every              time.Duration
}

func (f *backupFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.to, "backup-to", "", "directory or bucket, as for --blob-url, to which this process writes backups")
	flags.DurationVar(&f.every, "backup-every", time.Hour, "time between two backups to --backup-to; 0 makes them only on request")
	flags.StringVar(&f.passphraseFile, "backup-passphrase-file", "", "file with a passphrase that encrypts the keys in --backup-to")
}

func (f *backupFlags) config() (orchestrator.BackupConfig, error) {
	passphrase, err := backup.ReadPassphrase(f.passphraseFile)
	if err != nil {
		return orchestrator.BackupConfig{}, fmt.Errorf("--backup-passphrase-file: %w", err)
	}
	return orchestrator.BackupConfig{To: f.to, Every: f.every, Passphrase: passphrase}, nil
}
