package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestInstall(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/installing.md", "Without a package")
	home := filepath.Join(p.Dir, "home")
	p.Replace("$HOME", home)
	prefix := home + "/.local"
	config := prefix + "/etc/peregrine/peregrine.conf"

	p.RunThrough("--version")
	hasLine(t, prefix+"/lib/systemd/system/peregrine.service", "ExecStart="+prefix+"/bin/peregrine -c "+config)
	hasLine(t, prefix+"/share/man/man1/peregrine.1", `\fBmax_payload\fP (size)`)
	p.Shell("echo 'max_payload: 2MB' >> " + config + " && make install PREFIX=" + prefix)
	p.Run("make uninstall")
	p.Done()
	hasLine(t, config, "max_payload: 2MB")
	if left := p.Shell("find " + home + " -type f"); left != config+"\n" {
		t.Errorf("files that are left:\n%s", left)
	}

	p.Shell(`unset PREFIX SYSCONFDIR; make install DESTDIR="$PWD/a b"`) // other tools export these names
	hasLine(t, p.Dir+"/a b/usr/local/lib/systemd/system/peregrine.service",
		"ExecStart=/usr/local/bin/peregrine -c /etc/peregrine/peregrine.conf")
	hasLine(t, p.Dir+"/a b/etc/peregrine/peregrine.conf", "port: 4222")
	p.Shell(`! make install DESTDIR="$PWD/" PREFIX=relative # prints: must be absolute`)
	p.Shell(`! make install DESTDIR="$PWD" PREFIX='/a|b' # prints: must not contain`)
}

// The packages contain the program that the other tests use, so only this machine's architecture is built.
func TestPackages(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/installing.md", "Packages")
	p.Shell("export ARCHES=" + runtime.GOARCH + " RELEASE=7")
	p.RunRest()
	version := regexp.MustCompile(`peregrine (\d+\.\d+\.\d+)[+)]`).FindStringSubmatch(p.Shell("peregrine --version"))
	if version == nil {
		t.Fatal("the program has no release version")
	}
	full := version[1] + "-7"
	deb := "built/packages/peregrine_" + full + "_" + runtime.GOARCH + ".deb"
	if got := p.Shell("(cd built/packages && $(command -v sha256sum || echo shasum -a 256) -c SHA256SUMS)"); strings.Count(got, ": OK") != 4 {
		t.Errorf("checksums:\n%s", got)
	}
	p.Shell("head -c 100 built/packages/*.rpm | grep -a peregrine-" + full)

	p.Shell("mkdir local && tar -xf built/packages/*.tar.gz -C local --strip-components 1 && local/bin/peregrine --version")
	hasLine(t, p.Dir+"/local/lib/systemd/system/peregrine.service", "ExecStart=/usr/local/bin/peregrine -c /etc/peregrine/peregrine.conf")
	p.Shell("test ! -e local/etc && test -f local/share/doc/peregrine/packaging/peregrine.conf")

	unpackDeb(t, p, deb)
	hasLine(t, p.Dir+"/control/control", "Version: "+full)
	hasLine(t, p.Dir+"/control/conffiles", "/etc/peregrine/peregrine.conf")
	hasLine(t, p.Dir+"/root/usr/lib/systemd/system/peregrine.service", "ExecStart=/usr/bin/peregrine -c /etc/peregrine/peregrine.conf")
	hasLine(t, p.Dir+"/root/usr/share/man/man1/peregrine.1", `.TH PEREGRINE 1 "" "Peregrine `+version[1]+`" "User Commands"`)
	for _, docs := range []string{"root/usr/share/doc/peregrine/", "local/share/doc/peregrine/"} {
		p.Shell("grep 'go.etcd.io/raft/v3 v.*: LICENSE' " + docs + "THIRD-PARTY-LICENSES.txt && grep -c 'The Go Authors' " + docs +
			"THIRD-PARTY-LICENSES.txt")
	}
	p.Shell("test ! -e root/var") // a removal would take it away

	// The reader turns JetStream on. The test moves the data folder, and keeps the ports on loopback.
	p.Shell(`sed -e '/^# jetstream {/,/^# }/s/^# //' -e 's/max_file_store: .*/max_file_store: 16M/' -e 's|/var/lib/peregrine|data|' \
		root/etc/peregrine/peregrine.conf > edited.conf`)
	const start = "root/usr/bin/peregrine -c edited.conf -a 127.0.0.1 -p 4222 -m -1"
	server := p.Launch(start)
	p.Shell("nats stream add ORDERS --subjects 'orders.>' --defaults && nats pub -J orders.1 'two coffees'")
	server.Stop()
	p.Launch(start)
	p.Shell("nats stream get ORDERS 1 # prints: two coffees")
}

// unpackDeb unpacks the files of a package to the folder root, and its metadata to control. It needs no dpkg.
func unpackDeb(t *testing.T, p *Page, deb string) {
	t.Helper()
	archive, err := os.ReadFile(filepath.Join(p.Dir, deb))
	if err != nil {
		t.Fatal(err)
	}
	// After its magic line, an ar archive has members at even offsets. A header has the name first and the size at offset 48.
	const magic, headerSize = "!<arch>\n", 60
	for rest := archive[len(magic):]; len(rest) >= headerSize; {
		size, err := strconv.Atoi(strings.TrimSpace(string(rest[48:58])))
		if err == nil {
			err = os.WriteFile(filepath.Join(p.Dir, strings.TrimRight(string(rest[:16]), " /")), rest[headerSize:headerSize+size], 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		rest = rest[min(len(rest), headerSize+size+size%2):]
	}
	p.Shell("mkdir root control && tar -xf data.tar.gz -C root && tar -xf control.tar.gz -C control")
}

// hasLine fails the test unless a file has the line.
func hasLine(t *testing.T, path, line string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil || !slices.Contains(strings.Split(string(text), "\n"), line) {
		t.Errorf("%s lacks the line %q (%v)", path, line, err)
	}
}
