package httpapi

import (
	"net/http"
	"testing"
)

func TestLastCookieOfANameCounts(t *testing.T) {
	for _, lines := range [][]string{{"t=first; other=x; t=last"}, {"t=first", "t=last; other=x"}} {
		got, err := credentials(&http.Request{Header: http.Header{"Cookie": lines}}, Cookies{Token: "t", User: "absent"})
		if want := (Credentials{Token: "last"}); err != nil || got != want {
			t.Errorf("%q: got %+v and %v, want %+v", lines, got, err, want)
		}
	}
}
