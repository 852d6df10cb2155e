package durability

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"peregrine/conformance/harness"
)

// A user has the folders that a server without a store_dir may use.
type user struct {
	t               *testing.T
	home, temporary string
}

func newUser(t *testing.T) user { return user{t, t.TempDir(), t.TempDir()} }

// command returns the command line of Peregrine in the user's environment. env overrides that.
func (u user) command(env []string, args ...string) []string {
	return slices.Concat([]string{"env", "STATE_DIRECTORY=", "XDG_STATE_HOME=", "HOME=" + u.home, "TMPDIR=" + u.temporary}, env,
		[]string{harness.Binary(u.t, harness.Peregrine)}, args)
}

func (u user) launch(env ...string) *harness.Server {
	return harness.Run(u.t, harness.Peregrine, u.command(env, "-a", "127.0.0.1", "-p", "-1", "-js")...)
}

func (u user) start(env ...string) *harness.Server {
	s := u.launch(env...)
	next(u.t, s, 1)
	return s
}

// ends checks the exit status of a process, and a text in its output.
func (u user) ends(s *harness.Server, status int, text string) {
	u.t.Helper()
	if got := s.Exit(); got != status || s.Log.Count(text)+s.Output.Count(text) == 0 {
		u.t.Errorf("status %d, want %d and %q:\n%s\n%s", got, status, text, s.Log.Tail(10), s.Output.Tail(10))
	}
}

func (u user) storeOne(s *harness.Server) {
	nc := open(u.t, s)
	harness.Must(u.t, api(nc, "STREAM.CREATE.S", object{"name": "S", "subjects": []string{"s"}}, nil))
	harness.Must(u.t, ask(nc, "s", []byte("hello"), nil))
}

func (u user) expectOne(s *harness.Server) {
	u.t.Helper()
	var info streamInfo
	harness.Must(u.t, api(open(u.t, s), "STREAM.INFO.S", nil, &info))
	if info.State.Messages != 1 {
		u.t.Errorf("%+v after a restart, log:\n%s", info.State, s.Log.Tail(20))
	}
	s.Stop()
}

// TestFirstStart starts servers whose configuration does not say where streams are. Package main checks that the packaged files
// provide STATE_DIRECTORY.
func TestFirstStart(t *testing.T) {
	t.Parallel()
	for variable, below := range map[string]string{"STATE_DIRECTORY": "", "XDG_STATE_HOME": "peregrine", "HOME": ".local/state/peregrine"} {
		u, dir := newUser(t), t.TempDir()
		s := u.start(variable + "=" + dir)
		u.storeOne(s)
		s.Kill()
		harness.Must(t, os.RemoveAll(u.temporary))
		u.expectOne(u.start(variable + "=" + dir))
		_, err := os.Stat(filepath.Join(dir, below, "jetstream"))
		harness.Must(t, err)
	}
	u := newUser(t)
	u.ends(u.launch("HOME="), 1, "no home directory: set store_dir")
}

func TestStreamsLeaveTheTemporaryDirectory(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	old := u.start("STATE_DIRECTORY=" + u.temporary + "/nats")
	u.storeOne(old)
	u.ends(u.launch(), 1, "cannot move its data .* locked")
	old.Kill()
	u.expectOne(u.start())
	harness.Must(t, os.RemoveAll(u.temporary))
	u.expectOne(u.start())
}

func TestStreamsOfNATSServerInTheTemporaryDirectory(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	config := harness.File(t, "server.conf", "jetstream: true")
	run := func(args ...string) *harness.Server {
		return harness.Run(t, harness.Peregrine, u.command(nil, args...)...)
	}
	reference := func() *harness.Server { return harness.Start(t, harness.Reference, "-js", "-sd", u.temporary+"/nats") }
	s := reference()
	u.storeOne(s)
	s.Stop()
	u.ends(u.launch(), 1, "peregrine store import")
	u.ends(run("config", "check", config), 1, "peregrine store import")
	u.ends(run("store", "import", "-c", config), 0, "Imported and verified")
	u.expectOne(u.start())
	u.expectOne(u.start())

	s = reference()
	harness.Must(t, ask(open(t, s), "s", []byte("later"), nil))
	s.Stop()
	u.ends(u.launch(), 1, "nats-server has changed its data")
	harness.Must(t, os.RemoveAll(u.temporary))
	u.expectOne(u.start())
}
