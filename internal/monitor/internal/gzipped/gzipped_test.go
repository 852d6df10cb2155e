package gzipped

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/klauspost/compress/gzip"
)

func TestHandler(t *testing.T) {
	h := Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusBadRequest) }))
	for header, want := range map[string]bool{"": false, "br": false, "gzip;q=0": false, "gzip": true, "br, GZIP ; q=0.5": true} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header.Set("Accept-Encoding", header)
		h.ServeHTTP(w, r)
		var body io.Reader = w.Body
		if got := w.Result().Header.Get("Content-Encoding") == "gzip"; got != want {
			t.Fatalf("%q: compressed %v", header, got)
		} else if got {
			body, _ = gzip.NewReader(body)
		}
		if text, err := io.ReadAll(body); err != nil || string(text) != "no\n" || w.Code != http.StatusBadRequest {
			t.Errorf("%q: %d %q %v", header, w.Code, text, err)
		}
	}
}
