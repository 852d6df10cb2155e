package backups

import (
	"fmt"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"peregrine/conformance/harness"
)

// The restored session has its subscription and the message that waits for it.
func TestSessionsOfMQTTComeBack(t *testing.T) {
	t.Parallel()
	repository, restored, got := filepath.Join(t.TempDir(), "repository"), filepath.Join(t.TempDir(), "restored"), make(chan string, 10)
	done := func(token mqtt.Token) {
		t.Helper()
		if !token.WaitTimeout(harness.Patience) || token.Error() != nil {
			t.Fatalf("MQTT has not answered: %v", token.Error())
		}
	}
	start := func(dir, more string) (*harness.Server, func(id string) mqtt.Client) {
		address := harness.FreeAddress(t, "127.0.0.1")
		s := harness.Start(t, harness.Peregrine, "-m", "-1", "-c",
			harness.File(t, "s.conf", fmt.Sprintf("server_name: s\njetstream { store_dir: %q }\nmqtt { listen: %q }\n%s", dir, address, more)))
		return s, func(id string) mqtt.Client {
			c := mqtt.NewClient(mqtt.NewClientOptions().AddBroker("tcp://" + address).SetClientID(id).SetCleanSession(false).
				SetAutoReconnect(false).SetDefaultPublishHandler(func(_ mqtt.Client, m mqtt.Message) { got <- string(m.Payload()) }))
			done(c.Connect())
			t.Cleanup(func() { c.Disconnect(0) })
			return c
		}
	}
	s, dial := start(t.TempDir(), fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", repository))
	device := dial("device")
	done(device.Subscribe("orders/#", 1, nil))
	device.Disconnect(uint(harness.Patience.Milliseconds()))
	sender := dial("sender")
	done(sender.Publish("orders/1", 1, false, "waiting"))
	done(sender.Publish("state", 1, true, "retained"))
	s.Await("Backing up to") // until the first upload, the age counts from here
	since := time.Now()
	harness.Poll(t, "a current backup", func() bool {
		elapsed, metrics := time.Since(since), page(s, "/metrics")
		// The age of the backup is that at the last survey, which is cached.
		return gauge(metrics, `peregrine_backup_age_seconds`)+gauge(metrics, `peregrine_survey_age_seconds.*"streams"`) < elapsed.Seconds()
	})
	s.Kill()
	run(t, "restore", repository, "--into", restored)

	_, dial = start(restored, "")
	device = dial("device")
	done(dial("sender").Publish("orders/2", 1, false, "new"))
	done(device.Subscribe("state", 1, nil))
	var all []string
	for len(all) < 3 {
		select {
		case text := <-got:
			all = append(all, text)
		case <-time.After(harness.Patience):
			t.Fatalf("the device has only got %q", all)
		}
	}
	slices.Sort(all)
	if !slices.Equal(all, []string{"new", "retained", "waiting"}) {
		t.Errorf("the device has got %q", all)
	}
}

// gauge returns the value of the first line that begins with a pattern, or infinity.
func gauge(metrics, pattern string) float64 {
	match := regexp.MustCompile(`(?m)^` + pattern + `.* (\S+)$`).FindStringSubmatch(metrics)
	if match == nil {
		return math.Inf(1)
	}
	return harness.Value(strconv.ParseFloat(match[1], 64))
}
