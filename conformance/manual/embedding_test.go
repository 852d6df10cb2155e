package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The repository behind the page's URL is a local one with the files of this checkout. The test resolves the
// imports. It compiles and runs the program only with SOAK=1, because that compiles the whole server again.
func TestEmbeddingPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/embedding.md", "Adding the module")
	root := Root(t)
	p.Write("app/go.mod", "module app\n\ngo 1.27.0\n")
	p.Write("app/main.go", "package main\n\nimport \"peregrine\"\n\n"+
		"func main() {\ns, err := peregrine.Start(peregrine.Options{})\nif err != nil {\npanic(err)\n}\ns.Shutdown()\n}\n")
	if err := os.Symlink(root, filepath.Join(p.Dir, "peregrine")); err != nil {
		t.Fatal(err)
	}
	p.Write("gitconfig", "[url \"file://"+p.Dir+"/\"]\ninsteadOf = https://git.example.com/team/\n"+
		"[protocol]\nallow = never\n[protocol \"file\"]\nallow = always\n"+
		"[user]\nname = test\nemail = test@example.com\n[core]\ncompression = 0\n[safe]\ndirectory = *\n")
	p.Shell(`export GIT_CONFIG_GLOBAL="$PWD/gitconfig" GIT_CONFIG_NOSYSTEM=1`)
	p.Shell(`git init -q --bare -b main peregrine.git && export GIT_DIR="$PWD/peregrine.git" GIT_WORK_TREE=` + quote(root) +
		` && cd "$GIT_WORK_TREE" && git add -A && git commit -qm snapshot`)
	// The snapshot must not stay in the user's module cache. That cache serves the other modules.
	p.Shell(`export GOPROXY="file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)" GOMODCACHE="$PWD/modules" GOFLAGS="${GOFLAGS:-} ` +
		`-modcacherw" GOSUMDB=off`)
	p.Shell("cd app")
	const source = `go list -deps -f '{{if eq .ImportPath "peregrine"}}{{.Dir}}{{end}}' .`

	p.RunThrough("go mod tidy")
	if got := p.Shell(source); !regexp.MustCompile(`/git.example.com/team/peregrine.git@v0.0.0-\d{14}-\w{12}\n$`).MatchString(got) {
		t.Errorf("with a URL, the package is in %s", got)
	}
	if os.Getenv("SOAK") != "" {
		p.Shell("go run -trimpath .")
	}
	p.RunRest()
	if got := p.Shell(source); !strings.HasSuffix(got, "/peregrine\n") {
		t.Errorf("with a folder, the package is in %s", got)
	}
}
