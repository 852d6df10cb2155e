package main

import (
	"debug/buildinfo"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// docs is the folder of the documents below the prefix of an installation.
const docs = "share/doc/peregrine"

// licenceFile matches the names of files with terms that must accompany a program.
var licenceFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([.-](txt|md))?$`)

// addLicences writes the licences of Go and of the modules in the stage's program to both of its installations.
func addLicences(s stage) error {
	build, err := buildinfo.ReadFile(filepath.Join(s.local(), "bin", "peregrine"))
	if err != nil {
		return err
	}
	goRoot, err := askGo("env", "GOROOT")
	if err != nil {
		return err
	}
	text := []byte("Peregrine contains the following software. These are its licences.\n")
	for _, name := range []string{"LICENSE", "PATENTS"} {
		terms, err := os.ReadFile(filepath.Join(goRoot, name))
		if err != nil {
			return fmt.Errorf("%w; build with a Go from go.dev", err)
		}
		text = appendTerms(text, build.GoVersion, name, terms)
	}
	for _, module := range build.Deps {
		dir, err := askGo("list", "-m", "-f", "{{.Dir}}", module.Path)
		if err == nil {
			text, err = appendModule(text, module.Path+" "+module.Version, dir)
		}
		if err != nil {
			return err
		}
	}
	for _, prefix := range []string{s.local(), filepath.Join(s.dir, "usr", "usr")} {
		name := filepath.Join(prefix, docs, "THIRD-PARTY-LICENSES.txt")
		if err := os.WriteFile(name, text, 0o644); err != nil {
			return err
		}
		if err := os.Chmod(name, 0o644); err != nil { // the umask must not change a package
			return err
		}
	}
	return nil
}

// appendModule appends the licence files of a module. Its folders may have terms of their own.
func appendModule(text []byte, title, dir string) ([]byte, error) {
	before := len(text)
	err := walk(dir, func(name string, info fs.FileInfo) error {
		if info.IsDir() || !licenceFile.MatchString(info.Name()) {
			return nil
		}
		terms, err := os.ReadFile(filepath.Join(dir, name))
		text = appendTerms(text, title, name, terms)
		return err
	})
	if err == nil && len(text) == before {
		err = fmt.Errorf("%s has no licence file in %s", title, dir)
	}
	return text, err
}

func appendTerms(text []byte, title, name string, terms []byte) []byte {
	return fmt.Appendf(text, "\n======== %s: %s ========\n\n%s", title, name, terms)
}

func askGo(args ...string) (string, error) {
	cmd := exec.Command("go", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}
