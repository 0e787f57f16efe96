package pythonjob

import (
	"strings"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestOnlyRequiredImportsAreWanted(t *testing.T) {
	runtimes := []*eventv1.Runtime{
		{Name: "lua", Protocol: Protocol},
		{Name: "python", Protocol: Protocol, Provides: []string{"os"}},
		{Name: "python-next", Protocol: Protocol + 1, Provides: []string{"pandas"}},
		{Name: "python-pandas", Protocol: Protocol, Provides: []string{"os", "pandas", "pytz"}},
	}
	for _, c := range []struct {
		script, file, content string
		pandas                bool
	}{
		{script: "import os, scipy"},
		{script: "# import pandas\nfrom os import pandas\nfrom . import pandas\nimport os as pandas"},
		{script: "\ufeffimport pandas as pd\r\n", pandas: true},
		{script: "import os, \\\n  pandas.io", pandas: true},
		{script: "def f():\n\tx = 1; from pandas.io import json", pandas: true},
		{script: "import pytz", file: "pytz/__init__.py"},
		{file: "bar/std.py", content: "def f():\n    import pandas"},
		{file: "bar/std.py", content: "import pandas", pandas: true},
		{file: "mine.py", content: "def f():\n    import pandas", pandas: true},
	} {
		want := "python"
		if c.pandas {
			want = "python-pandas"
		}
		got := FirstWith(runtimes, Wanted(runtimes, Imports([]byte(c.script)), []File{{Name: c.file, Data: []byte(c.content)}}))
		if got.GetName() != want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func FuzzImports(f *testing.F) {
	f.Add("import a.b as c, d\nif x: from e.f import g # h")
	f.Fuzz(func(t *testing.T, source string) {
		for _, name := range Imports([]byte(source)) {
			if name == "" || strings.ContainsAny(name, " .,\n") {
				t.Errorf("%q is not the name of a module", name)
			}
		}
	})
}
