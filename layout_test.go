// Package peregrine_test checks the embedding API, and the layout and style of the source.
package peregrine_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "peregrine"

// layers lists the folders from top to bottom. Outside tests, a package imports only its own layer and the layers below.
// A package belongs to the longest folder that contains it.
var layers = [][]string{
	{"cmd", "examples"},
	{"internal/commands"},
	{"."},
	{"internal/commands/storeimport"},
	{"internal/assembly"},
	{"internal/testworld"},
	{"server"},
	{"internal/protocols"},
	{"internal/auth"},
	{"internal/system"},
	{"internal/monitor"},
	{"internal/config", "internal/certs", "internal/auth/oidc"},
	{"cluster"},
	{"jetstream", "internal/formats", "internal/seams/drive"},
	{"jetstream/engine"},
	{"jetstream/store", "jetstream/commitlog", "jetstream/internal/base/clock", "jetstream/internal/base/nanos"},
	{"jetstream/internal/base/gather"},
	{"internal/delivery"},
	{"account"},
	{"loop"},
	{"codec", "sublist"},
	{"raft"},
	{"internal/seams"},
	{"internal/vfs"},
	{"internal/base"},
}

// streamLayers lists the folders of jetstream/internal from top to bottom. The same rule holds among them.
var streamLayers = []string{"entry", "control", "replication", "shard", "transport", "state", "base"}

// forbidden lists the imports that the layers would allow, by importing folder. A folder of this module includes its subfolders.
var forbidden = map[string][]string{
	// These do no I/O.
	"codec":              {"net", "os", "os/exec"},
	"sublist":            {"net", "os", "os/exec"},
	"sublist/transform":  {"time"},
	"jetstream/stream":   {"net", "os", "internal/vfs", "raft", "jetstream/engine"},
	"jetstream/consumer": {"net", "os", "internal/vfs", "raft", "jetstream/engine"},
	// JetStream has no connections of its own, so that the simulation can run it.
	"jetstream": {"loop", "internal/delivery", "account"},
	// These reach each other only through internal/seams.
	"cluster":          {"jetstream", "raft"},
	"internal/monitor": {"jetstream", "cluster", "loop"},
	// The kinds of links meet only in cluster/internal/link.
	"cluster/internal": {"cluster/internal/route", "cluster/internal/gateway", "cluster/internal/leaf"},
}

// shardTest is a helper that only tests import. It cannot be in internal/testworld, because it uses jetstream/internal.
const shardTest = "jetstream/internal/shard/shardtest"

// importers lists the only folders that may import a package.
var importers = map[string][]string{
	"internal/commands":              {"cmd", "internal/commands", "."},
	"internal/testworld":             {"internal/testworld"},
	shardTest:                        nil,
	"go.etcd.io/raft":                {"raft"},
	"github.com/panjf2000/gnet":      {"loop"},
	"github.com/coreos/go-systemd":   {"cmd"},
	"github.com/prometheus":          {"internal/monitor/internal/metrics"},
	"github.com/minio/minio-go":      {"internal/protocols/objectstore"},
	"github.com/nats-io/nats.go":     {"internal/commands", "examples"},
	"github.com/nats-io/nats-server": nil,
}

func TestImportsPointDownwards(t *testing.T) {
	for _, s := range sources(t) {
		if layerOf(s.folder) < 0 {
			t.Errorf("%s is in no layer", s.file)
		}
		if s.test {
			continue
		}
		for _, imported := range s.imports {
			if err := checkImport(s.folder, imported); err != nil {
				t.Errorf("%s: %v", s.file, err)
			}
		}
	}
}

func TestImportRules(t *testing.T) {
	check := func(folder, imported string, allowed bool) {
		t.Helper()
		if err := checkImport(folder, imported); (err == nil) != allowed {
			t.Errorf("%s imports %s: %v", folder, imported, err)
		}
	}
	check("server", "peregrine/jetstream/api", true)
	check("raft", "go.etcd.io/raft/v3", true)
	check("server", "peregrine", false)
	check(".", "peregrine/internal/commands/migrate", false)
	check("raft", "peregrine/jetstream/store", false)
	check("jetstream/store/seqset", "peregrine/jetstream/api", false)
	check("jetstream/stream", "peregrine/loop", false)
	check("jetstream/internal/entry/front", "peregrine/jetstream/internal/shard/host", true)
	check("jetstream/internal/shard/host", "peregrine/jetstream/internal/entry/front", false)
	check("jetstream", "peregrine/jetstream/internal/unlisted", false)
	check("sublist", "os/exec", false)
	check("cmd/peregrine", "peregrine/internal/testworld/seeds", false)
	check("jetstream/engine", "peregrine/internal/testworld/simfs", false)
	check("jetstream", "peregrine/"+shardTest, false)
	check("jetstream", "go.etcd.io/raft/v3/raftpb", false)
}

func checkImport(folder, imported string) error {
	target, local := strings.CutPrefix(imported+"/", module+"/")
	target = path.Clean(target)
	if folder == shardTest && target == "internal/testworld/simfs" {
		return nil
	}
	if local && layerOf(target) < layerOf(folder) {
		return fmt.Errorf("%s is in a higher layer", imported)
	}
	if local && within(target, "jetstream/internal") && streamLayerOf(target) < max(streamLayerOf(folder), 0) {
		return fmt.Errorf("%s is in a higher layer of jetstream/internal, or in none", imported)
	}
	for from, targets := range forbidden {
		listed := slices.Contains(targets, target) || (local && within(target, targets...))
		if listed && within(folder, from) {
			return fmt.Errorf("%s must not import %s", from, imported)
		}
	}
	for restricted, folders := range importers {
		if within(target, restricted) && !within(folder, folders...) {
			return fmt.Errorf("only %q may import %s", folders, imported)
		}
	}
	return nil
}

// layerOf returns the index of a package in layers, or -1.
func layerOf(pkg string) int {
	index := -1
	longest := ""
	for i, layer := range layers {
		for _, folder := range layer {
			if within(pkg, folder) && len(folder) > len(longest) {
				index = i
				longest = folder
			}
		}
	}
	return index
}

// streamLayerOf returns the index of a package in streamLayers, or -1.
func streamLayerOf(pkg string) int {
	return slices.IndexFunc(streamLayers, func(layer string) bool { return within(pkg, "jetstream/internal/"+layer) })
}

// within reports whether a package is one of the folders, or lies below one.
func within(pkg string, folders ...string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool { return strings.HasPrefix(pkg+"/", folder+"/") })
}

// systemFolders may have code that differs by system, and use the system's own interfaces.
var systemFolders = []string{"loop/", "internal/vfs/", "internal/base/machine/", "cmd/"}

const systems = `(unix|linux|darwin|freebsd|windows|amd64|arm64|arm)`

var (
	systemName    = regexp.MustCompile(`_` + systems + `\.go$`)
	systemTag     = regexp.MustCompile(`(?m)^//go:build .*\b` + systems + `\b`)
	systemBranch  = regexp.MustCompile(`runtime\.GO(OS|ARCH) [=!]=|switch runtime\.GO(OS|ARCH)`)
	systemPackage = regexp.MustCompile(`^(syscall|log/syslog|golang.org/x/sys/.*)$`)
)

func TestSystemsDifferInFewPlaces(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || slices.ContainsFunc(systemFolders, func(folder string) bool { return strings.HasPrefix(s.file, folder) }) {
			continue
		}
		if systemName.MatchString(s.file) || systemTag.MatchString(s.text) || systemBranch.MatchString(s.text) ||
			slices.ContainsFunc(s.imports, systemPackage.MatchString) {
			t.Errorf("%s depends on the system; move that part to one of %q", s.file, systemFolders)
		}
	}
}

// Templates call methods by name. With them the linker keeps all exported methods, and the program is an eighth larger.
func TestProgramUsesNoTemplates(t *testing.T) {
	for _, s := range sources(t) {
		if !s.test && (slices.Contains(s.imports, "text/template") || slices.Contains(s.imports, "html/template")) {
			t.Errorf("%s imports a template package", s.file)
		}
	}
}

// Every package has a doc.go, which explains the package.
func TestPackagesHaveDocFiles(t *testing.T) {
	has, folders := map[string]bool{}, map[string]bool{}
	for _, s := range sources(t) {
		folders[s.folder] = folders[s.folder] || !s.test
		has[s.folder] = has[s.folder] || path.Base(s.file) == "doc.go"
	}
	for folder, counts := range folders {
		if counts && !has[folder] {
			t.Errorf("%s has no doc.go", folder)
		}
	}
}

// source is one Go file and what it imports.
type source struct {
	folder  string // relative to the root, "." for the root itself
	file    string
	test    bool
	imports []string
	text    string
}

// sources parses the imports of every Go file of the root module, whatever its
// build constraints are.
func sources(t *testing.T) (all []source) {
	t.Helper()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return skipFolder(name)
		case filepath.Ext(name) != ".go":
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ImportsOnly)
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		s := source{folder: path.Dir(name), file: name, test: strings.HasSuffix(name, "_test.go"), text: string(text)}
		for _, spec := range parsed.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			s.imports = append(s.imports, imported)
		}
		all = append(all, s)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// skipFolder skips folders that the go command ignores, and other modules.
func skipFolder(name string) error {
	if name == "." {
		return nil
	}
	base := filepath.Base(name)
	if strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") || base == "testdata" || base == "bin" {
		return fs.SkipDir
	}
	if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil {
		return fs.SkipDir
	}
	return nil
}
