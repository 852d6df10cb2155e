package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"peregrine/conformance/harness"
)

var composeService = regexp.MustCompile(`(?m)^  (\w+):\n    <<: \*server\n    environment: \{NAME: (\w+)\}\n    ports: .*\n` +
	`    volumes: \["\./([\w.]+):/etc/peregrine/peregrine.conf:ro", "\w+:(/[\w/]+)"\]$`)

// Docker is not run. The test starts a process for each service, with its configuration file, name and stop signal. Ports on
// loopback stand for the network, and folders for the volumes.
func TestComposeCluster(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/installing.md", "Three servers with Docker Compose")
	p.Skip("docker compose", "the tests have no Docker")
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(Root(t), "packaging", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	compose := read("compose.yaml")
	services := composeService.FindAllStringSubmatch(compose, -1)
	if len(services) != 3 || !strings.Contains(compose, "stop_signal: SIGUSR2") {
		t.Fatalf("compose.yaml has %d services in the form that this test knows, or another stop signal", len(services))
	}
	var hosts []string
	for i, s := range services {
		hosts = append(hosts, "nats://"+s[1]+":6222", fmt.Sprint("nats://127.0.0.1:", p.Port(6222+i)))
	}
	var servers []*harness.Server
	for i, s := range services {
		name, file, volume := s[2], s[3], s[4]
		p.Write(name+".conf", strings.NewReplacer(append(hosts, volume, name,
			"port: 4222", fmt.Sprint("listen: 127.0.0.1:", p.Port(4222+i)),
			"http: 8222", fmt.Sprint("http: 127.0.0.1:", p.Port(8222+i)),
			"port: 6222", fmt.Sprint("listen: 127.0.0.1:", p.Port(6222+i)))...).Replace(read(file)))
		servers = append(servers, p.Launch("NAME="+name+" peregrine -c "+name+".conf"))
	}
	for i := range servers { // the health check of the image
		harness.Poll(t, "a healthy server", func() bool {
			_, err := p.execute(fmt.Sprint("peregrine healthcheck http://127.0.0.1:", p.Port(8222+i)))
			return err == nil
		})
	}
	p.Retry("stream add")
	p.Done()
	servers[0].Signal(syscall.SIGUSR2)
	servers[0].Exit()
	harness.Poll(t, "an acknowledgement from two servers", func() bool {
		out, _ := p.execute("nats -s 127.0.0.1:4223 req orders first")
		return strings.Contains(out, `"seq":`)
	})
}
