package manual

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Windows runs the recovery actions after a reported exit code only if the service has the failure flag.
func TestTheWindowsServiceRestartsLikeTheUnit(t *testing.T) {
	unit := read(t, filepath.Join(Root(t), "packaging/peregrine.service"))
	pause := regexp.MustCompile(`(?m)^Restart=on-failure\nRestartSec=(\d+)$`).FindStringSubmatch(unit)
	if pause == nil {
		t.Fatal("the unit does not restart after a failure")
	}
	page := read(t, filepath.Join(Root(t), "docs/platforms.md"))
	for _, command := range []string{
		"`sc.exe failure nats-server reset= 86400 actions= restart/" + pause[1] + "000`",
		"`sc.exe failureflag nats-server 1`",
	} {
		if !strings.Contains(page, command) {
			t.Errorf("the manual lacks %s", command)
		}
	}
}
