package peregrine_test

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"reflect"
	"strings"
	"testing"

	"peregrine"
	"peregrine/server"
)

// These declarations stop compiling if a name that docs/embedding.md promises changes, or its type does.
var (
	_ func(peregrine.Options) (*peregrine.Server, error) = peregrine.Start
	_ promisedServer                                     = (*peregrine.Server)(nil)

	_ = peregrine.Options{
		Defaults: "", ConfigFile: "", Config: "",
		Host: "", Port: int(0), DontListen: false, ServerName: "", StoreDir: "", Import: false, ImportAcceptLoss: false,
		MaxPayload: int32(0), MaxMemory: int64(0), MaxStore: int64(0),
		User: "", Password: "", Token: "", TLS: new(tls.Config), Authenticator: server.Authenticator(ticketOffice{}),
		ClusterName: "", ClusterURL: "", Routes: "",
		Logger: slog.Default(), Log: io.Discard,
	}
)

type promisedServer interface {
	ClientURL() string
	InProcessConn() (net.Conn, error)
	Handler() http.Handler
	Ports() peregrine.Ports
	Done() <-chan struct{}
	Err() error
	Reload() error
	LameDuck()
	Shutdown()
}

// Only what the manual shows is promised, so it has to show each option and method.
func TestManualNamesTheWholeAPI(t *testing.T) {
	page, err := os.ReadFile("docs/embedding.md")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for field := range reflect.TypeFor[peregrine.Options]().Fields() {
		names = append(names, field.Name)
	}
	for method := range reflect.TypeFor[*peregrine.Server]().Methods() {
		names = append(names, method.Name)
	}
	for _, name := range names {
		if !strings.Contains(string(page), "`"+name) {
			t.Errorf("docs/embedding.md does not show %s", name)
		}
	}
}
