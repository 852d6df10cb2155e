//go:build unix

package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// fullDisk takes no output.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestLostOutputIsAFailure(t *testing.T) {
	for _, args := range []string{"config show --all", "config explain max_payload", "passwd --generate --cost 4", "--version"} {
		var stderr bytes.Buffer
		if status := runTold(strings.Fields(args), fullDisk{}, &stderr); status != 1 ||
			!strings.Contains(stderr.String(), "no space left on device") {
			t.Errorf("%s: status %d, %q", args, status, stderr.String())
		}
	}
}

// A script that calls a sub-command wrongly gets a status other than 0 and the reason on
// standard error. Most such calls come from a shell variable that is not set.
func TestCommandsCalledWrongly(t *testing.T) {
	dir := t.TempDir()
	file, missing := filepath.Join(dir, "ok.conf"), filepath.Join(dir, "missing")
	writeText(t, file, "port: 4222\n")
	for _, c := range []struct {
		args   string // separated by |
		status int
		why    string
	}{
		{"config", 2, "config: say check, show or explain"},
		{"config|", 2, `config: unrecognized command: ""`},
		{"config|chekc|" + file, 2, `config: unrecognized command: "chekc"`},
		{"config|check", 2, "config: the file to check is missing"},
		{"config|check|", 2, "config: the file to check is empty: is a variable not set?"},
		{"config|check|-c|", 2, "config: the file to check is empty"},
		{"config|check|-c", 2, "config: unknown option -c"},
		{"config|check|--strict|" + file, 2, "config: unknown option --strict"},
		{"config|check|" + file + "|" + file, 2, "config: the file to check is one argument, not 2"},
		{"config|explain", 2, "config: the key to explain is missing"},
		{"config|explain|", 2, "config: the key to explain is empty"},
		{"config|explain|a|b", 2, "config: the key to explain is one argument, not 2"},
		{"config|show|-c|" + missing, 1, "no such file"},
		{"config|show|--nosuch", 1, "flag provided but not defined: -nosuch"},
		{"backup", 3, "peregrine backup: begin with list, check, restore or adopt"},
		{"backup|list", 3, "backup: name the repository"},
		{"backup|list|" + missing, 3, "there is no backup"},
		{"backup|adopt|" + missing, 3, "there is no backup"},
		{"backup|check|" + missing, 3, "peregrine backup check: "},
		{"backup|full|" + missing, 3, "there is no backup"},
		{"backup|check|" + dir + "|--max-age|soon", 3, "must be a duration"},
		{"backup|restore|" + dir + "|--into|x|--at|2200-01-01T00:00:00Z", 3, "in the future"},
		{"backup|check|gs://bucket", 3, "or a folder"},
		{"backup|list|" + dir + "|--into|x", 3, "not defined: -into"},
		{"backup|restore|" + dir, 3, "either --into or --to"},
		{"backup|restore|" + dir + "|--into|", 3, "is a variable not set"},
		{"backup|restore|" + dir + "|--into|x|--as|y", 3, "are for --to"},
		{"backup|restore|" + dir + "|--into|x|--at|noon", 3, "--at must be"},
		{"status|", 2, "status: the URL is empty"},
		{"status|--can-stop|", 2, "the name is empty"},
		{"status|--can-stop|a,", 2, "the name is empty"},
		{"status|--wait|1s", 2, "--wait needs --can-stop"},
		{"status|--can-stop|a|--wait|-1s", 2, "--wait is negative"},
		{"status|--tlsca|" + file, 2, "no certificate in PEM format"},
		{"status|a|b", 2, "name one URL"},
		{"status|nats://me:secret@host", 2, "name the monitoring port"},
		{"healthcheck|", 1, "healthcheck: the URL is empty"},
		{"healthcheck| ", 1, "healthcheck: the URL is empty"},
		{"store", 3, "store: say check, stats, dump, repair, import, export or bench"},
		{"store|", 3, `store: unrecognized command: ""`},
		{"store|check", 3, "store: say which directory"},
		{"store|check|", 3, "store: say which directory"},
		{"store|check|" + missing, 3, "no such file"},
		{"store|check|" + file, 3, "not a directory"},
		{"store|check|--keys||" + dir, 3, "store: the file of --keys is empty"},
		{"store|check|-c||" + dir, 3, "store: the file of --config is empty"},
		{"store|check|--nosuch|" + dir, 3, "store: flag provided but not defined: -nosuch"},
		{"store|dump|--from|5|--to|3|" + dir, 3, "store: there is nothing from 5 to 3"},
		{"store|bench", 1, "store bench: say which directory"},
		{"store|bench|", 1, "store bench: say which directory"},
		{"selftest", 2, "selftest: the directory is missing"},
		{"selftest|" + missing, 1, "no such file"},
		{"passwd|--cost|", 2, `passwd: invalid value ""`},
		{"passwd|--cost|3", 1, "passwd: cost must be between 4 and 31, not 3"},
		{"passwd|secret", 2, "passwd: a password is not taken from the command line"},
		{"bench|--url|", 2, "bench: --url is empty"},
		{"bench|extra", 2, `bench: unexpected argument "extra"`},
		{"--signal|", 1, "option --signal is empty: is a variable not set?"},
		{"-sl=", 1, "option -sl is empty"},
		{"-t|-c|" + file + "|--test_reload|", 1, "option --test_reload is empty"},
		{"-t|-c|" + file + "|--auth|", 1, "option --auth is empty"},
		{"-t|-c|" + file + "|--user|u|--pass|", 1, "option --pass is empty"},
		{"-t|-c|" + file + "|--user|", 1, "option --user is empty"},
		{"-t|-c|", 1, "option -c is empty"},
		{"-t|-c|" + file + "|--engine|nosuch", 1, `engine "nosuch" is not part of this build`},
		{"-t|-c|" + file + "|--loops|9999", 1, "loops must be between 1 and 256, not 9999"},
		{"|", 1, `unrecognized command: ""`},
	} {
		var stdout, stderr bytes.Buffer
		status := run(strings.Split(c.args, "|"), &stdout, &stderr)
		if status != c.status || !strings.Contains(stderr.String(), c.why) || stdout.Len() > 0 {
			t.Errorf("%s: status %d, want %d; %q, want %q; standard output %q", c.args, status, c.status, stderr.String(), c.why, stdout.String())
		}
		if strings.Contains(c.args, "--at|") && strings.Count(stderr.String(), "\n") > 2 {
			t.Errorf("%s: the usage hides the reason:\n%s", c.args, stderr.String())
		}
	}
	for _, args := range []string{"store help", "store check --help", "store -h", "store bench --help", "config show -h", "healthcheck help",
		"help store", "help config", "passwd -h", "selftest -h"} {
		expect(t, args, 0, "\nUsage: peregrine ", "")
	}
}
