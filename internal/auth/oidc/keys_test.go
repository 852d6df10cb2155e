package oidc

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestAnswersOfAnIssuer checks I3.
func TestAnswersOfAnIssuer(t *testing.T) {
	var answer atomic.Value
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, answer.Load()) }))
	defer web.Close()
	v, text := verifier(t)
	token, err := v.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	keys := &keySet{source: Source{URL: "i", KeysURL: web.URL}, log: silent{}}
	token.issuer.keys = keys
	f := func(document string, want error, next time.Duration) {
		t.Helper()
		answer.Store(document)
		pause := keys.refresh(t.Context())
		if _, err := token.Verify(testEnd); !errors.Is(err, want) || pause != next {
			t.Errorf("after %.30s: %v, next fetch in %v", document, err, pause)
		}
	}
	valid := setOf(t, testKey.Public())
	f(`down`, ErrNoJudgement, firstKeysPause)
	for _, withdrawn := range []string{`{"keys":[]}`, `{"keys":null}`, `{"keys":[{"kty":"new"}]}`} {
		f(valid, nil, refreshInterval)
		f(`{"error":"busy"}`, nil, fetchPause)
		f(withdrawn, ErrUnknownKey, fetchPause)
		f(`down`, ErrNoJudgement, fetchPause) // the issuer may have a new key by now
	}
}

func TestWhoGetsTheTokenOfTheFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("own"), 0o600); err != nil {
		t.Fatal(err)
	}
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Authorization"))
	}))
	defer other.Close()
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer own":
			w.WriteHeader(http.StatusForbidden)
		case r.URL.Path == "/moved":
			http.Redirect(w, r, other.URL, http.StatusFound)
		default:
			fmt.Fprintf(w, `{"issuer":"http://%s","jwks_uri":%q}`, r.Host, other.URL)
		}
	}))
	defer issuer.Close()
	for stays, want := range map[bool]string{false: "Bearer own", true: ""} {
		for _, keys := range []string{"", issuer.URL + "/moved"} {
			got, err := Source{URL: issuer.URL, KeysURL: keys, TokenFile: file, TokenStays: stays}.fetch(t.Context())
			if err != nil || string(got) != want {
				t.Errorf("stays %v, keys at %q: the other host gets %q, %v", stays, keys, got, err)
			}
		}
	}
}

// A Kubernetes API server names its keys at the address of its node, and wants the token for them.
func TestKeysAtAnotherAddressOfTheIssuer(t *testing.T) {
	const keys = `{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("own"), 0o600); err != nil {
		t.Fatal(err)
	}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the token has left the issuer")
		}
		w.WriteHeader(http.StatusForbidden)
	}))
	defer node.Close()
	fetch := func(served string) ([]byte, error) {
		issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == served && r.Header.Get("Authorization") == "Bearer own" {
				fmt.Fprint(w, keys)
			} else {
				fmt.Fprintf(w, `{"issuer":"http://%s","jwks_uri":"%s/openid/v1/jwks"}`, r.Host, node.URL)
			}
		}))
		defer issuer.Close()
		return Source{URL: issuer.URL, TokenFile: file, TokenStays: true}.fetch(t.Context())
	}
	if got, err := fetch("/openid/v1/jwks"); string(got) != keys {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := fetch("/other"); !strings.Contains(fmt.Sprint(err), "jwks_url") {
		t.Errorf("the error does not explain the missing token: %v", err)
	}
}
