package pythonjob

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
)

//go:embed locate_package.py
var locateScript string

var packageName = regexp.MustCompile(`^\w[\w.-]*$`)

// IsName reports whether text has the form of a package's name, as opposed to that of a path.
func IsName(text string) bool {
	return packageName.MatchString(text) && !strings.HasSuffix(text, ".py") && !strings.HasSuffix(text, ".whl")
}

// Locate asks the first Python on the PATH for the files and directories of an installed package. The name is
// that of an import or of a distribution. The package is not imported. Its requirements are included, except those
// that have an environment marker or are among the provided modules.
func Locate(ctx context.Context, name string, provided []string) (paths []string, err error) {
	python, err := exec.LookPath("python3")
	if err != nil {
		if python, err = exec.LookPath("python"); err != nil {
			return nil, errors.New("there is no such file, and no python3 on the PATH to find an installed package: name its directory or its wheel")
		}
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, python, append([]string{"-c", locateScript, name}, provided...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &paths)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w: %s", python, err, bytes.TrimSpace(stderr.Bytes()))
	case len(paths) == 0:
		return nil, fmt.Errorf("there is no such file, and %s has no such package: install it, or name its directory or its wheel", python)
	}
	return paths, nil
}
