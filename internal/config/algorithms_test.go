package config

import (
	"strings"
	"testing"
	"time"
)

func TestRangesOfLoginOptions(t *testing.T) {
	for src, want := range map[string]string{
		"max_connect_line: 8KB":                    "",
		"max_connect_line: -1":                     "max_connect_line value cannot be negative",
		"allowed_algorithms: [ML-DSA-44, ED25519]": "",
		"allowed_algorithms: []":                   "allowed_algorithms cannot be empty",
		"allowed_algorithms: ml-dsa-44":            `unsupported algorithm "ml-dsa-44"`,
		"allowed_algorithms: ML-DSA-87":            "",
		"ocsp { allowed_clockskew: 301 }":          "5m1s is not between 0 and 5m0s",
		`ocsp { allowed_clockskew: "-1s" }`:        "-1s is not between 0 and 5m0s",
		"ocsp { allowed_clockskew: true }":         "unsupported type bool",
	} {
		_, _, err := Parse(src, "test.conf", Env{})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%.60s: %.200v, want %q", src, err, want)
		}
	}
	for src, want := range map[string]time.Duration{"0": 0, "45": 45 * time.Second, `"2m"`: 2 * time.Minute} {
		if o, _, err := Parse("ocsp { allowed_clockskew: "+src+" }", "test.conf", Env{}); err != nil || *o.OCSP.ClockSkew != want {
			t.Errorf("skew %s: %v", src, err)
		}
	}
}
