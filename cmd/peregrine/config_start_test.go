//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestConfigCheckFindsWhatPreventsAStart(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "x.conf")
	check := func(text string, status int, want string) {
		t.Helper()
		writeText(t, path, strings.ReplaceAll(text, "DIR", filepath.ToSlash(dir)))
		expect(t, "config check "+path, status, want, "")
	}
	const streams = `jetstream { store_dir: "DIR/data", max_file: 1MB, max_mem: 1MB }` + "\n"
	const pair = `tls { cert_file: "../../internal/config/testdata/files/cert.pem", key_file: "../../internal/config/testdata/files/key.pem"`
	check(`log_file: "DIR/x.log", pid_file: "DIR/x.pid", remote_syslog: "udp://127.0.0.1:1"`, 0, "fine")
	for text, want := range map[string]string{
		`log_file: "DIR/none/x.log"`:                                 "there is no folder",
		`pid_file: "DIR/x.conf/x.pid"`:                               "there is no folder",
		`log_file: "DIR"`:                                            "is a folder",
		`remote_syslog: "http://127.0.0.1:1"`:                        "invalid network type",
		`jetstream { store_dir: "DIR/x.conf/data" }`:                 "is not a folder",
		`cluster { port: 4222 }`:                                     "of clients and of routes",
		`leafnodes { port: 1 }, prof_port: 1`:                        "of profiling and of leaf nodes",
		`host: "300.1.1.1"`:                                          "neither an address nor a name",
		`resolver { type: full, dir: "DIR" }`:                        "no operator key found",
		`ocsp { mode: always }, ` + pair + ` }`:                      "no issuers found",
		streams + `server_name: a, cluster { name: c, port: 1 }`:     "requires configured routes",
		streams + `accounts { S { jetstream: on } }, system: S`:      "on the system account",
		streams + `accounts { A { jetstream { max_file: 2MB } } }`:   "max_file_store",
		streams + `accounts { A { jetstream { max_memory: 2MB } } }`: "max_memory_store",
	} {
		check(text, 1, want)
	}

	encrypted := strings.Replace(streams, "max_mem: 1MB", "key: right", 1)
	check(encrypted, 0, "fine")
	c := startChild(t, "-c", path)
	c.waitLog(`Server is ready\n`)
	check(encrypted, 0, "fine")
	check(streams, 1, "wrong encryption key")
	c.signal(syscall.SIGTERM)
	c.waitEnd()
}
