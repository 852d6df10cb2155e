//lint:file-ignore SA1019 The test is about the deprecated fields.

package config

import (
	"slices"
	"testing"
)

func TestDeprecatedFieldsOfTheTable(t *testing.T) {
	rows := map[string]Option{}
	for _, o := range Table() {
		rows[o.Path] = o
	}
	if flags := rows["port"].Flags; !slices.Contains(flags, "p") {
		t.Errorf("flags of port: %q", flags)
	}
	if mqtt, cluster := rows["mqtt.port"].Waiting, rows["cluster.port"].Waiting; (mqtt == PartMQTT) != PartMQTT.Missing() || cluster != "" {
		t.Errorf("MQTT waits for %q, the cluster for %q", mqtt, cluster)
	}
}
