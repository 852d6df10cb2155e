package config

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/corpus"
)

// aside are files that a test does not start with: they name places outside the
// test's folder, or log where nobody looks.
var aside = regexp.MustCompile(`(?im)^\s*"?(log_?file|syslog|remote_syslog|pid_?file|ports_file_dir|prof_port|https?|https_port|http_port|store_?dir)"?\s*[:=\s]`)

// TestEffectiveValues starts both servers with each file that both accept, and
// compares what they say of their options in /varz.
func TestEffectiveValues(t *testing.T) {
	inTestdata(t)
	t.Chdir(localCopy(t))
	files, err := corpus.Files()
	if err != nil {
		t.Fatal(err)
	}
	own, err := filepath.Glob("values/*.conf")
	if err != nil || len(own) == 0 {
		t.Fatal(own, err)
	}
	outcomes, err := os.ReadFile("outcomes.txt")
	if err != nil {
		t.Fatal(err)
	}
	rules := readRules(t, slices.Concat(files, own))
	accepted := slices.DeleteFunc(files, func(file string) bool {
		return !strings.Contains(string(outcomes), file+": sha256:")
	})
	inParallel(t, slices.Concat(own, harness.Sample(t, accepted, 5)), nameOf, func(t *testing.T, file string) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if found := aside.Find(text); found != nil {
			t.Skipf("not started: it has %q", found)
		}
		if rules[nameOf(file)] == "ours" {
			t.Skip("the servers read it differently, see exceptions.txt")
		}
		if nameOf(file) == "js-tpm" {
			t.Skip("not started: it needs a TPM")
		}
		ours := effective(t, harness.Peregrine, file)
		theirs := effective(t, harness.Reference, file)
		if rules[nameOf(file)] == "start" {
			if maps.Equal(ours, theirs) {
				t.Error("is an exception, but both servers do the same")
			}
			return
		}
		for _, key := range slices.Sorted(maps.Keys(theirs)) {
			if ours[key] != theirs[key] {
				t.Errorf("%s: reference %s, ours %s", key, theirs[key], ours[key])
			}
		}
		for key := range ours {
			if _, known := theirs[key]; !known {
				t.Errorf("%s: not in the reference, ours %s", key, ours[key])
			}
		}
	})
}

var (
	// fixedPorts are ports on which several servers cannot listen at the same time.
	fixedPorts = regexp.MustCompile(`(\blisten: "127\.0\.0\.1:|\bport: "?)(6222|7222|7422|8080|1883)\b`)
	// hosts are names that the corpus gives other servers. They are no names of this machine.
	hosts = regexp.MustCompile(`(://(?:\w+:\w+@)?)([a-z])\b`)
)

// localCopy returns a copy of the working directory whose files name only free ports and addresses of the loopback.
// Nobody listens on those of other servers.
func localCopy(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.conf"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text = fixedPorts.ReplaceAll(text, []byte("${1}-1"))
		text = hosts.ReplaceAllFunc(text, func(b []byte) []byte {
			return fmt.Appendf(nil, "%s127.0.1.%d", b[:len(b)-1], b[len(b)-1])
		})
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// moving are keys of /varz that are no options, and the ports that the test gives.
var moving = []string{
	"server_id", "version", "git_commit", "go", "port", "http_port", "start", "now", "uptime", "mem", "cores", "gomaxprocs", "gomemlimit",
	"cpu", "config_load_time", "http_req_stats", "subscriptions", "connections", "total_connections", "connect_urls", "peregrine",
}

// notCompared are members of jetstream: the folder is the test's, and the free disk changes.
var notCompared = regexp.MustCompile(`(?m)^\s*"(store_dir|max_storage)":.*\n`)

// chosen are values that the servers choose themselves: ports, which may not be open yet, and names of clusters without one.
var chosen = regexp.MustCompile(`"(cluster_)?port": (-1|[3-6]\d{4}),|"name": "[A-Za-z0-9]{22}",`)

// syncs are members that differ on purpose, unless the file sets them.
var syncs = regexp.MustCompile(`(?m)^\s*"(sync_always|sync_interval)":.*\n`)

// lists are lists of addresses, which nats-server shows in any order.
var lists = regexp.MustCompile(`(?m)"urls": \[\n([^\]]*)\n\s*\]`)

func sortLists(text string) string {
	return lists.ReplaceAllStringFunc(text, func(list string) string {
		all := strings.Split(lists.FindStringSubmatch(list)[1], ",\n")
		slices.Sort(all)
		return strings.Join(all, ",\n")
	})
}

// effective returns the options that a server shows, with the text of their values.
func effective(t *testing.T, seat harness.Seat, file string) map[string]string {
	t.Helper()
	args := []string{"-a", "127.0.0.1", "-p", "-1", "-m", "-1", "-T=false", "-c", file, "-sd", t.TempDir()}
	server := harness.Launch(t, seat, args...)
	monitor, ok := server.Log.Await(`Starting http monitor on (\S+)$`, harness.Patience)
	ready := false
	if ok {
		_, ready = server.Log.Await(`Server is ready$`, harness.Patience)
	}
	if !ready {
		server.Exit()
		// A start asks more of a file than -t. TestStartRefusals compares the words.
		return map[string]string{"start": "refused"}
	}
	defer server.Kill()
	configuration, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	base := baseOf(file)
	response, err := http.Get("http://" + monitor[1] + base + "/varz")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	var all map[string]json.RawMessage
	if err := json.Unmarshal(body, &all); err != nil {
		t.Fatalf("%s: %v: %.200s", seat, err, body)
	}
	values := make(map[string]string)
	for key, value := range all {
		text := string(value)
		if slices.Contains(moving, key) || key == "server_name" && text == string(all["server_id"]) {
			continue
		}
		text = chosen.ReplaceAllString(notCompared.ReplaceAllString(text, ""), "")
		if !strings.Contains(string(configuration), "sync_interval") {
			text = syncs.ReplaceAllString(text, "")
		}
		if key == "feature_flags" && strings.Contains(string(all["jetstream"]), `"domain"`) { // Peregrine turns this flag on with a domain
			text = strings.Replace(text, `"js_ack_fc_v2": false`, `"js_ack_fc_v2": true`, 1)
		}
		values[key] = sortLists(text)
	}
	return values
}

// baseOf is what the paths of the monitor begin with: files that change it are
// named after it.
func baseOf(file string) string {
	if strings.Contains(nameOf(file), "base-path") {
		return "/base"
	}
	return ""
}
