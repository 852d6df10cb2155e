package jetstream

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

func TestStartupLogsLostSequences(t *testing.T) {
	restart := func(d *damageTest) {
		d.restart()
		if lines, lost := d.count("21 to 21 are lost"), d.js.Load().Survey().LostMessages; lines != 1 || lost != 1 {
			t.Errorf("%d lines name the lost message, and the metric is %d", lines, lost)
		}
	}
	runReader(t, storeReader{run: restart}, readFault{record: true, index: true})
}

// TestKeptLosses opens a directory of release 0.4.0 with a file of losses. Its bucket has lost the newest values of two keys.
func TestKeptLosses(t *testing.T) {
	t.Parallel()
	c, disk := newTestCore(t, 2), unpack(t, "testdata/losses-v1.zip")
	for range 3 {
		c.start(disk)
		for key, want := range map[string]string{"price": "delete message 3", "access": "delete message 4", "other": `"seq":5`} {
			m := c.ask("$JS.API.STREAM.MSG.GET.KV_B", `{"last_by_subj":"$KV.B.`+key+`"}`)
			if !strings.Contains(m.Payload, want) {
				t.Errorf("%s: %s", key, m.Payload)
			}
		}
		c.stored("$KV.B.new", "x")
		c.stop()
		if _, err := disk.Stat("streams/0000000000000010/messages/losses"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the file of losses: %v", err)
		}
	}
}
