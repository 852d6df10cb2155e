package backups

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"peregrine/conformance/harness"
	"peregrine/internal/protocols/objectstore"
	"peregrine/internal/seams/objects"
)

const testKey, testSecret = "AKIDOFTHETEST", "the-secret-of-the-test"

// fakeS3 is gofakes3 with the bucket "backups".
type fakeS3 struct {
	*httptest.Server
	backend *s3mem.Backend
	// fault, if set, may answer a request instead of the store.
	fault atomic.Pointer[func(w http.ResponseWriter, r *http.Request, store http.Handler)]

	mu   sync.Mutex // guards last
	last http.Header
}

func startS3(t *testing.T, secure bool) *fakeS3 {
	s := &fakeS3{backend: s3mem.New()}
	harness.Value(0, s.backend.CreateBucket("backups"))
	store := gofakes3.New(s.backend).Server()
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		s.last = r.Header.Clone()
		s.mu.Unlock()
		if f := s.fault.Load(); f != nil {
			(*f)(w, r, store)
		} else {
			store.ServeHTTP(w, r)
		}
	}))
	if secure {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

func (s *fakeS3) header(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.Get(name)
}

func (s *fakeS3) authorities() string {
	if s.TLS == nil {
		return ""
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
}

// once lets f answer the next request.
func (s *fakeS3) once(f func(w http.ResponseWriter, r *http.Request, store http.Handler)) {
	s.fault.Store(new(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		s.fault.Store(nil)
		f(w, r, store)
	}))
}

func refusal(status int, code string) func(http.ResponseWriter, *http.Request, http.Handler) {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
	}
}

var fixedKeys = map[string]string{"AWS_ACCESS_KEY_ID": testKey, "AWS_SECRET_ACCESS_KEY": testSecret}

func (s *fakeS3) open(o objectstore.Options, env map[string]string) objects.Store {
	if o.To == "" {
		o.To = "s3://backups/site one/"
	}
	o.Endpoint, o.Authorities, o.Getenv = s.URL, s.authorities(), func(name string) string { return env[name] }
	store, _, err := objectstore.Open(o)
	return harness.Value(store, err)
}

func TestPlacesKeepTheContract(t *testing.T) {
	t.Parallel()
	folder, _, err := objectstore.Open(objectstore.Options{To: filepath.Join(t.TempDir(), "new", "folder")})
	for name, store := range map[string]objects.Store{"folder": harness.Value(folder, err),
		"http": startS3(t, false).open(objectstore.Options{}, fixedKeys), "https": startS3(t, true).open(objectstore.Options{}, fixedKeys)} {
		checkContract(t, name, store)
	}
}

func checkContract(t *testing.T, name string, store objects.Store) {
	ctx := t.Context()
	if list := harness.Value(store.List(ctx, "packs")); len(list) > 0 {
		t.Errorf("%s: an empty repository has %v", name, list)
	}
	for _, object := range []string{"packs/a", "packs/a", "packs/b", "packs/c", "points/a"} {
		harness.Value(0, store.Put(ctx, object, []byte("0123456789")))
	}
	f := func(offset, size int64, want string) {
		t.Helper()
		if got, err := store.Get(ctx, "packs/a", offset, size); string(got) != want || err != nil {
			t.Errorf("%s: %d bytes at %d are %q (%v)", name, size, offset, got, err)
		}
	}
	f(0, 0, "0123456789")
	f(0, 1, "0")
	f(3, 4, "3456")
	f(8, 4, "89")
	f(20, 4, "")
	harness.Value(0, store.Delete(ctx, []string{"packs/b", "packs/none"}))
	harness.Value(0, store.Delete(ctx, []string{"packs/c"}))
	if _, err := store.Get(ctx, "packs/b", 0, 0); !errors.Is(err, objects.ErrNotFound) {
		t.Errorf("%s: a removed object gives %v", name, err)
	}
	list := harness.Value(store.List(ctx, "packs"))
	if len(list) != 1 || list[0].Name != "packs/a" || list[0].Size != 10 || time.Since(list[0].Modified).Abs() > time.Hour {
		t.Errorf("%s lists %v", name, list)
	}
}

func TestListingsHavePages(t *testing.T) {
	t.Parallel()
	s := startS3(t, false)
	for i := range 2100 {
		harness.Value(s.backend.PutObject("backups", fmt.Sprint("site one/points/", i), map[string]string{}, strings.NewReader("x"), 1, nil))
	}
	store := s.open(objectstore.Options{}, fixedKeys)
	if list := harness.Value(store.List(t.Context(), "points")); len(list) != 2100 {
		t.Errorf("the listing has %d objects", len(list))
	}
	s.once(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		s.once(refusal(403, "AccessDenied"))
		store.ServeHTTP(w, r)
	})
	if list, err := store.List(t.Context(), "points"); err == nil {
		t.Errorf("a listing without its second page has %d objects and no error", len(list))
	}
}

func TestFaultsOfS3(t *testing.T) {
	t.Parallel()
	s := startS3(t, true)
	store, ctx, data := s.open(objectstore.Options{}, fixedKeys), t.Context(), bytes.Repeat([]byte("data"), 50_000)
	lose := func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		store.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	}
	breakOff := func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		answer := httptest.NewRecorder()
		store.ServeHTTP(answer, r)
		for name, values := range answer.Header() {
			w.Header()[name] = values
		}
		w.Write(answer.Body.Bytes()[:answer.Body.Len()/2])
	}
	for name, fault := range map[string]func(http.ResponseWriter, *http.Request, http.Handler){
		"busy": refusal(503, "SlowDown"), "lost": lose, "broken": breakOff} {
		s.once(fault)
		harness.Value(0, store.Put(ctx, "packs/"+name, data))
		s.once(fault)
		if got, err := store.Get(ctx, "packs/"+name, 0, 0); !bytes.Equal(got, data) {
			t.Errorf("%s: %d bytes (%v)", name, len(got), err)
		}
		s.once(fault)
		got := make([]byte, len(data))
		if n, err := store.(objects.Filler).Fill(ctx, "packs/"+name, 1, got); !bytes.Equal(got[:n], data[1:]) {
			t.Errorf("%s: %d bytes are filled (%v)", name, n, err)
		}
	}
	s.once(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		body := harness.Value(io.ReadAll(r.Body))
		body[100]++
		r.Body = io.NopCloser(bytes.NewReader(body))
		store.ServeHTTP(w, r)
	})
	if err := store.Put(ctx, "packs/garbled", data); err == nil || !strings.Contains(err.Error(), "BadDigest") {
		t.Errorf("a garbled write gives %v", err)
	}
	s.once(refusal(403, "InvalidAccessKeyId"))
	if _, err := store.Get(ctx, "packs/busy", 0, 0); err == nil || !strings.Contains(err.Error(), "403 InvalidAccessKeyId") {
		t.Errorf("refused keys give %v", err)
	}
	for code, status := range map[string]int{"InsufficientStorage": 507, "QuotaExceeded": 403, "AccessDenied": 403} {
		s.once(refusal(status, code))
		if err := store.Put(ctx, "packs/more", data); err == nil || errors.Is(err, objects.ErrFull) == (code == "AccessDenied") {
			t.Errorf("%s gives %v", code, err)
		}
	}
	s.once(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { io.WriteString(w, "no object") })
	if _, err := store.Get(ctx, "packs/busy", 0, 0); err == nil || strings.Contains(err.Error(), "answers 0") {
		t.Errorf("an answer without the headers of an object gives %v", err)
	}
	s.once(refusal(501, "NotImplemented"))
	harness.Value(0, store.Delete(ctx, []string{"packs/busy", "packs/lost"}))
	if len(harness.Value(store.List(ctx, "packs"))) != 1 {
		t.Error("a store that removes only single objects keeps them")
	}
	if _, err := s.open(objectstore.Options{To: "s3://absent"}, fixedKeys).Get(ctx, "meta/a", 0, 0); errors.Is(err, objects.ErrNotFound) {
		t.Error("a missing bucket counts as a missing object")
	}
}

// The mock stands in for both the identity service of a machine and the service for web identities.
func TestSourcesOfKeys(t *testing.T) {
	for _, name := range []string{"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
		"AWS_WEB_IDENTITY_TOKEN_FILE"} {
		t.Setenv(name, "") // the library reads these itself
	}
	var asked atomic.Int64
	expiry := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		switch {
		case r.FormValue("WebIdentityToken") == "the-token" && r.FormValue("RoleArn") == "the-role":
			fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>`+
				`<Credentials><AccessKeyId>WEB</AccessKeyId><SecretAccessKey>s</SecretAccessKey><Expiration>%s</Expiration></Credentials>`+
				`</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, expiry)
		case strings.HasSuffix(r.URL.Path, "/role"):
			fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": "INSTANCE", "SecretAccessKey": "s", "Expiration": %q}`, expiry)
		default:
			fmt.Fprint(w, "role")
		}
	}))
	defer mock.Close()
	s, dir := startS3(t, false), t.TempDir()
	file := func(name, text string) string {
		harness.Value(0, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	f := func(o objectstore.Options, want string, asks bool, variables ...string) {
		t.Helper()
		env := map[string]string{"AWS_EC2_METADATA_SERVICE_ENDPOINT": mock.URL, "AWS_ENDPOINT_URL_STS": mock.URL}
		for i := 0; i < len(variables); i += 2 {
			env[variables[i]] = variables[i+1]
		}
		asked.Store(0)
		_, err := s.open(o, env).List(t.Context(), "meta")
		got := s.header("Authorization") + s.header("X-Amz-Security-Token")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || strings.Contains(got, testSecret) || asked.Load() > 0 != asks {
			t.Errorf("after %d requests for keys: %s; want %s", asked.Load(), got, want)
		}
	}
	var none objectstore.Options
	f(none, "there are no keys", false)
	f(none, "there are no keys", false, "AWS_ACCESS_KEY_ID", testKey)
	f(none, "session", false, "AWS_ACCESS_KEY_ID", testKey, "AWS_SECRET_ACCESS_KEY", testSecret, "AWS_SESSION_TOKEN", "session")
	f(none, "/eu-1/s3/", false, "AWS_ACCESS_KEY_ID", testKey, "AWS_SECRET_ACCESS_KEY", testSecret, "AWS_REGION", "eu-1")
	f(none, "Credential=WEB/", true, "AWS_WEB_IDENTITY_TOKEN_FILE", file("token", "the-token\n"), "AWS_ROLE_ARN", "the-role")
	f(objectstore.Options{Instance: true}, "Credential=INSTANCE/", true)
	keys := objectstore.Options{CredentialsFile: file("keys",
		"[default]\naws_access_key_id = FILE\naws_secret_access_key=s\n[b]\n"+testSecret)}
	f(keys, "Credential=FILE/", false)
	f(keys, "in the section [b]", false, "AWS_PROFILE", "b")
}
