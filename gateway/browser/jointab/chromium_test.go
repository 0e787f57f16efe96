package jointab

import (
	"bufio"
	"strings"
	"testing"
)

func FuzzReadResult(f *testing.F) {
	f.Add(`{"method":"event"}` + "\x00" + `{"id":1,"result":{"result":{"value":true}}}` + "\x00")
	f.Add(`{"id":1,"result":{"errorText":"net::ERR_CONNECTION_REFUSED"}}` + "\x00")
	f.Add(`{"id":1,"result":{"exceptionDetails":{}}}` + "\x00")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := readResult(bufio.NewReader(strings.NewReader(text)), 1)
		if err == nil && (r.ErrorText != "" || r.ExceptionDetails != nil) {
			t.Errorf("a failure was returned as a result: %+v", r)
		}
	})
}
