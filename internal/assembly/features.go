package assembly

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"peregrine/internal/config"
)

// featureLog returns the lines about the feature flags that the configuration sets, with nats-server's words.
func featureLog(o *config.Options) []string {
	if len(o.FeatureFlags) == 0 {
		return nil
	}
	defaults := new(config.Options).Features()
	states := map[[2]bool]string{{false, false}: "disabled", {false, true}: "opt-in", {true, false}: "opt-out", {true, true}: "enabled"}
	var known, unknown []string
	for _, name := range slices.Sorted(maps.Keys(o.FeatureFlags)) {
		if usual, ok := defaults[name]; ok {
			known = append(known, name+" ("+states[[2]bool{usual, o.FeatureFlags[name]}]+")")
		} else {
			unknown = append(unknown, name)
		}
	}
	lines := []string{"  Feature flags:", "    Configured:    " + cmp.Or(strings.Join(known, ", "), "none")}
	if unknown != nil {
		lines = append(lines, "    Unsupported:   "+strings.Join(unknown, ", "))
	}
	return lines
}
