package gateway

import (
	"strings"
	"testing"
)

func TestCheckVersion(t *testing.T) {
	for _, c := range []struct{ software, minimum, offered, remedy string }{
		{software: "shardy/(devel)"},
		{software: "shardy/v0.1.0"},
		{software: "shardy tab", minimum: "1.9.0"},
		{software: "shardy/v1.9.0+dirty", minimum: "1.9.0"},
		{software: "shardy/v1.10.0", minimum: "v1.9.0"},
		{software: "shardy/v1.9.0-rc.1", minimum: "1.9.0", offered: "v1.9.0", remedy: "download v1.9.0"},
		{software: "shardy/v1.7.0", minimum: "1.9.0", offered: "v1.8.0", remedy: "install a newer"},
		{software: "shardy/(devel)", minimum: "0.0.1", remedy: "install a newer"},
		{minimum: "0.0.1", remedy: "install a newer"},
	} {
		err := checkVersion(c.software, c.minimum, c.offered)
		if (err == nil) != (c.remedy == "") || err != nil && !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
