package jetstream

import "testing"

func TestStartupLogsLostSequences(t *testing.T) {
	restart := func(d *damageTest) {
		d.restart()
		if lines, lost := d.count("21 to 21 are lost"), d.js.Load().Survey().LostMessages; lines != 1 || lost != 1 {
			t.Errorf("%d lines name the lost message, and the metric is %d", lines, lost)
		}
	}
	runReader(t, storeReader{run: restart}, readFault{record: true, index: true})
}
