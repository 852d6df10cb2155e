package queues

import (
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

// The advice for a target names a setting that the target lacks.
func TestRiskNamesTheCure(t *testing.T) {
	target := &api.StreamConfig{Discard: api.DiscardNew, MaxMsgsPerSubject: 1}
	if risk := Risk(target); !strings.Contains(risk, "discard_new_per_subject") {
		t.Errorf("with a limit for each subject: %q", risk)
	}
	target.DiscardNewPerSubject = true
	if risk := Risk(target); risk != "" {
		t.Errorf("after the cure: %q", risk)
	}
}
