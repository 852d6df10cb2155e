package bench

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// In the scenarios of MQTT, seat B runs the reference server and then mosquitto. These metrics repeat a figure of seat A,
// and have in seat B that of mosquitto, or of the faster of the two.
const (
	ofFaster        = "msgs_per_s_faster"
	mosquittoPrefix = "mosquitto_"
)

// onceMQTT runs a scenario of MQTT for one seat.
func (b *Bench) onceMQTT(ctx context.Context, s *Scenario, c Command, o Options) (Result, error) {
	on := b.onNATSServer
	if s.replicas {
		on = b.onceReplicated
	}
	res, err := on(ctx, s, c, o)
	if err != nil {
		return res, err
	}
	other := res
	path, found := findMosquitto()
	if !found {
		res.note = "mosquitto is not installed, so it is not measured"
	} else if !c.Peregrine {
		if other, err = onMosquitto(ctx, s, Command{Name: "mosquitto", Path: path, CPUs: c.CPUs}, o); err != nil {
			return res, err
		}
	}
	for _, name := range []string{"msgs_per_s", "time_s", "own_kib_per_conn", "kib_per_conn"} {
		if value, ok := other.Values[name]; ok && found {
			res.Values[mosquittoPrefix+name] = value
		}
	}
	if rate, ok := res.Values["msgs_per_s"]; ok {
		res.Values[ofFaster] = max(rate, other.Values["msgs_per_s"])
	}
	return res, nil
}

// onNATSServer runs a scenario on Peregrine or nats-server.
func (b *Bench) onNATSServer(ctx context.Context, s *Scenario, c Command, o Options) (Result, error) {
	dir, err := os.MkdirTemp(b.Dir, "bench-*")
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)
	port, err := freePort()
	if err != nil {
		return Result{}, err
	}
	// By default, nats-server allows only 1,000 filters of QoS 1 in an account.
	path := filepath.Join(dir, "server.conf")
	text := fmt.Sprintf("jetstream { store_dir: %q, limits { default_max_consumers: -1 } }\nmqtt { listen: %q, js_api_timeout: \"1m\" }\n",
		filepath.Join(dir, "store"), webAddress(port))
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return Result{}, err
	}
	p, err := c.start(ctx, "-c", path)
	if err != nil {
		return Result{}, err
	}
	return p.runMQTT(ctx, s, webAddress(port), o)
}

func findMosquitto() (path string, found bool) {
	for _, name := range []string{"mosquitto", "/usr/sbin/mosquitto"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, true
		}
	}
	return "", false
}

// mosquittoConfig gives mosquitto the window of the other servers, and keeps it from dropping messages. As root, it would
// change its user without the last line, and would then not end with the benchmark.
const mosquittoConfig = "listener %d 127.0.0.1\nallow_anonymous true\nmax_inflight_messages 1024\nmax_queued_messages 0\n" +
	"log_type error\nuser root\n"

func onMosquitto(ctx context.Context, s *Scenario, c Command, o Options) (Result, error) {
	port, err := freePort()
	if err != nil {
		return Result{}, err
	}
	text := fmt.Sprintf(mosquittoConfig, port)
	if strings.HasPrefix(s.Name, "mqtt-retained") { // otherwise its last packet may wait for a delayed ACK
		text += "set_tcp_nodelay true\n"
	}
	path, err := writeConfig(text)
	if err != nil {
		return Result{}, err
	}
	defer os.Remove(path)
	p, err := c.launch(ctx, []string{"-c", path}, port)
	if err != nil {
		return Result{}, err
	}
	return p.runMQTT(ctx, s, p.Addr, o)
}

// runMQTT runs a scenario against the MQTT listener at address, and stops the server.
func (p *process) runMQTT(ctx context.Context, s *Scenario, address string, o Options) (Result, error) {
	defer p.stop()
	if err := p.awaitReady(ctx, address); err != nil {
		return Result{}, err
	}
	p.mqtt = address
	return runScenario(ctx, s, &p.Target, o)
}
