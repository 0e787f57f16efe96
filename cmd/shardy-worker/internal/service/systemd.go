package service

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// With KillMode=mixed only the worker receives SIGTERM, so that its sandboxes can finish their tasks. Every exit code
// but 0 causes a restart. That includes 2, because the Go runtime uses it for a crash as we do for a wrong flag.
const unitFormat = `[Unit]
Description=Shardy worker

[Service]
Type=exec
ExecStart=%s
WorkingDirectory=%s/
Environment=%s
Restart=on-failure
RestartSec=30
KillMode=mixed

[Install]
WantedBy=default.target
`

func systemd(u User) Service {
	const unit = name + ".service"
	file := filepath.Join(u.ConfigDir, "systemd", "user", unit)
	return Service{
		File: file,
		Advice: "Read its log with: journalctl --user -u " + name + "\n" +
			"To run it from boot, without a login: loginctl enable-linger",
		define: defineUnit,
		probe:  []string{"systemctl", "--user", "show", "--property=Version"},
		register: [][]string{
			{"systemctl", "--user", "enable", file}, // This also reloads the definitions.
			{"systemctl", "--user", "restart", unit},
		},
		unregister: [][]string{{"systemctl", "--user", "disable", "--now", unit}},
	}
}

func defineUnit(p Program) ([]byte, error) {
	args := slices.Clone(p.Args)
	args[0] = ":" + args[0] // This prefix turns the expansion of variables off.
	unit := fmt.Sprintf(unitFormat, unitWords(args), p.Dir, unitWords(p.Env))
	return []byte(strings.ReplaceAll(unit, "%", "%%")), nil
}

// unitWords quotes a list of words. systemd accepts the escapes of Go.
func unitWords(words []string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, strconv.Quote(word))
	}
	return strings.Join(quoted, " ")
}
