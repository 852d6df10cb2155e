package objectstore

import (
	"crypto/fips140"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"testing"
	"time"
)

// The test runs itself again in FIPS 140-only mode. Its secret is too short for an HMAC in that mode.
func TestBucketInFIPSMode(t *testing.T) {
	if !fips140.Enforced() {
		again := exec.Command(os.Args[0], "-test.run=^TestBucketInFIPSMode$")
		again.Env = append(os.Environ(), "GODEBUG=fips140=only")
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		if r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusNoContent)
		} else {
			fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
		}
	}))
	defer s3.Close()
	env := map[string]string{"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "short"}
	store, _, err := Open(Options{To: "s3://bucket", Endpoint: s3.URL, Getenv: func(name string) string { return env[name] }})
	if err != nil {
		t.Fatal(err)
	}
	_, getErr := store.Get(t.Context(), "a/1", 0, 0)
	_, listErr := store.List(t.Context(), "a")
	for i, err := range []error{
		getErr, listErr, store.Put(t.Context(), "a/1", []byte("x")), store.Delete(t.Context(), []string{"a/1", "a/2"}),
	} {
		if err != nil {
			t.Errorf("call %d: %v", i, err)
		}
	}
}
